package machinestores

import "strings"

// SettingNames lists the settings of package config in alphabetical order.
var SettingNames = []string{
	"call_limit", "cluster", "drift_fixed", "drift_rate", "expiring", "fail_on_outage", "heartbeat", "in_flight", "label", "margin",
	"max_backoff", "max_hold", "max_ttl", "min_backoff", "min_hold", "new_max_ttl", "new_stores", "new_strategy", "no_renew",
	"order", "preferred", "release_limit", "renew_every", "shared", "stores", "strategy", "ttl", "wait",
}

// SimilarSetting returns the setting that name most likely misspells, or "". It ignores case and
// word separators, and allows one typo, or two in a long name.
func SimilarSetting(name string) (setting string) {
	plain := strings.NewReplacer("_", "", "-", "", " ", "", ".", "")
	name = plain.Replace(strings.ToLower(name))
	best := 3
	for _, candidate := range SettingNames {
		want := plain.Replace(candidate)
		if d := EditDistance(name, want); d < best && (d < 2 || len(want) > 7) {
			setting, best = candidate, d
		}
	}
	return setting
}

// EditDistance returns the number of insertions, deletions, substitutions and transpositions of adjacent
// bytes that turn a into b.
func EditDistance(a, b string) int {
	older, last, row := make([]int, len(b)+1), make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		older, last, row = last, row, older
		row[0] = i + 1
		for j := range len(b) {
			row[j+1] = min(last[j], last[j+1], row[j]) + 1
			if a[i] == b[j] {
				row[j+1] = last[j]
			} else if i > 0 && j > 0 && a[i] == b[j-1] && a[i-1] == b[j] {
				row[j+1] = min(row[j+1], older[j-1]+1)
			}
		}
	}
	return row[len(b)]
}
