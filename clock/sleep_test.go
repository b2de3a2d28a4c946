package clock

import (
	"math/rand/v2"
	"testing"
	"time"
)

// laptop simulates the clocks of macOS.
type laptop struct {
	wall, boot, awake Instant
	inBubble          bool
	between           func() // runs before every reading; may be nil
}

func newLaptop() *laptop {
	const wall = Instant(50 * 365 * 24 * time.Hour)
	return &laptop{wall: wall, boot: wall - Instant(time.Hour)}
}

func (l *laptop) run(d time.Duration)     { l.wall, l.awake = l.wall.Add(d), l.awake.Add(d) }
func (l *laptop) sleep(d time.Duration)   { l.wall = l.wall.Add(d) }
func (l *laptop) setWall(d time.Duration) { l.wall, l.boot = l.wall.Add(d), l.boot.Add(d) }
func (l *laptop) uptime() Instant         { return l.wall - l.boot }

func (l *laptop) reader(clock *Instant) func() Instant {
	return func() Instant {
		if l.between != nil {
			l.between()
		}
		return *clock
	}
}

func (l *laptop) readGo() (int64, Instant, bool) {
	return int64(l.reader(&l.wall)()), l.reader(&l.awake)(), !l.inBubble
}

func (l *laptop) sinceBoot() Instant { return sinceBoot(l.reader(&l.boot), l.reader(&l.wall)) }

func TestSleepCounterIncludesSleep(t *testing.T) {
	l := newLaptop()
	macOS, other := newSleepCounter(l.readGo, l.sinceBoot), newSleepCounter(l.readGo, l.reader(&l.wall))
	for _, step := range []struct {
		name         string
		do           func()
		macOS, other time.Duration
	}{
		{"time passes", func() { l.run(time.Minute) }, time.Minute, time.Minute},
		{"sleep", func() { l.sleep(time.Hour) }, time.Hour, time.Hour},
		{"the wall clock is set back", func() { l.setWall(-time.Hour) }, 0, 0},
		{"sleep after that", func() { l.sleep(time.Second) }, time.Second, time.Second},
		{"the wall clock is set forward", func() { l.setWall(time.Minute) }, 0, time.Minute},
		{"the monotonic clock runs fast", func() { l.awake = l.awake.Add(time.Second) }, time.Second, time.Second},
		{"sleep in a synctest bubble", func() { l.inBubble = true; l.sleep(time.Hour) }, time.Hour, time.Hour},
	} {
		beforeMacOS, beforeOther := macOS.Now(), other.Now()
		step.do()
		if got, gotOther := macOS.Now().Sub(beforeMacOS), other.Now().Sub(beforeOther); got != step.macOS || gotOther != step.other {
			t.Errorf("%s: the clocks advanced by %v and %v, want %v and %v", step.name, got, gotOther, step.macOS, step.other)
		}
	}
}

func TestSleepCounterReadsItsReferenceOnlyAfterAJump(t *testing.T) {
	l := newLaptop()
	c := newSleepCounter(l.readGo, l.sinceBoot)
	c.Now()
	c.reference = func() Instant { t.Fatal("the reference was read"); return 0 }
	l.run(time.Hour)
	c.Now()
}

// A lease that begins with one reading has aged by at least the time until the next, even if a sleep
// or a preemption occurs between any two underlying readings.
func TestSleepCounterMissesNoSleepUnderInterleaving(t *testing.T) {
	for seed := range uint64(2000) {
		rng, l := rand.New(rand.NewPCG(seed, 0)), newLaptop()
		c := newSleepCounter(l.readGo, l.sinceBoot)
		disturb := func() {
			switch d := time.Second + time.Duration(rng.Int64N(int64(time.Hour))); rng.IntN(20) {
			case 0:
				l.sleep(d)
			case 1:
				l.setWall(d - 30*time.Minute)
			case 2:
				l.run(d / 3600)
			}
		}
		l.between = disturb
		last, lastEnded := c.Now(), l.uptime()
		for range 50 {
			disturb()
			passed := l.uptime().Sub(lastEnded)
			now := c.Now()
			if now < last || now.Sub(last) < passed-time.Duration(2*sleepTolerance) {
				t.Fatalf("seed %d: the clock advanced by %v in %v", seed, now.Sub(last), passed)
			}
			last, lastEnded = now, l.uptime()
		}
	}
}

func TestTimevalMayLackItsFinalByte(t *testing.T) {
	const raw = "\x02\x01\x00\x00\x00\x00\x00\x00" + "\x03\x00\x00\x00" + "\xff\xff\xff\x00" // the last four are padding
	for _, text := range []string{raw, raw[:15]} {
		if got, want := parseTimeval(text), Instant(258*time.Second+3*time.Microsecond); got != want {
			t.Errorf("parseTimeval(%q) = %d, want %d", text, got, want)
		}
	}
}
