package display

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// The stores see a semaphore only as ordinary locks. This file has the keys and labels by which a reader
// puts them together again: the semaphore "gpu" with two slots is gpu#1, gpu#2 and the turnstile
// gpu#queue-2#slots, which its first waiter holds.

// ParseSlot returns the semaphore and the number of the slot that key would name.
func ParseSlot(key string) (semaphore string, number int, ok bool) { return cutNumber(key, "#") }

// ParseTurnstile returns the semaphore and its size if key names a turnstile.
func ParseTurnstile(key string) (semaphore string, size int, ok bool) {
	rest, hasSuffix := strings.CutSuffix(key, "#slots")
	semaphore, size, ok = cutNumber(rest, "#queue-")
	return semaphore, size, ok && hasSuffix
}

// cutNumber splits a key that ends in separator and a positive number.
func cutNumber(key, separator string) (name string, n int, ok bool) {
	name, digits, _ := strings.CutLast(key, separator)
	n, _ = strconv.Atoi(digits)
	return name, n, name != "" && n > 0 && strconv.Itoa(n) == digits
}

const waiterLabel = "first waiter [since=%d]"

// WaiterLabel returns the text of a turnstile's label. It records when the wait began, which the
// stores forget when the waiter leaves the queue to become the turnstile's holder.
func WaiterLabel(since time.Time) string { return fmt.Sprintf(waiterLabel, since.UnixMilli()) }

// LabelWaited returns how long the holder of a turnstile has waited for a slot, or 0 for any other label.
func LabelWaited(label string, now time.Time) time.Duration {
	var since int64
	if _, err := fmt.Sscanf(label, waiterLabel, &since); err != nil {
		return 0
	}
	return max(now.Sub(time.UnixMilli(since)), 0)
}
