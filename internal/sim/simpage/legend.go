package simpage

import (
	"fmt"
	"html/template"
	"regexp"
	"strings"
)

// legendEntry is a legend entry.
type legendEntry struct {
	Picture template.HTML
	Text    string
}

// legendEntries lists all legend entries. Each is shown only if its mark appears in the diagram.
var legendEntries = []struct {
	mark, picture, text string
}{
	{`class="belief c`, `<rect class="belief" x="1" y="1" width="28" height="12" rx="3"/>`, "lease valid by the client's clock"},
	{`class="belief shared`, `<rect class="belief shared" x="1" y="1" width="28" height="12" rx="3"/>`, "holds a shared lock"},
	{`class="wait`, `<rect class="wait" x="1" y="3" width="28" height="8" rx="3"/>`, "waiting"},
	{`class="vote`, `<rect class="vote" x="1" y="1" width="28" height="12" rx="3"/>`, "a store's vote for a client"},
	{`class="stopped`, `<rect class="stopped" x="1" y="1" width="28" height="12" rx="3"/>`, "client paused or dead"},
	{`class="down`, `<rect class="down" x="1" y="1" width="28" height="12" rx="3"/>`, "store unavailable"},
	{`class="quarantine`, `<rect class="quarantine" x="1" y="1" width="28" height="12" rx="3"/>`, "quarantined: votes only for leases that are already held"},
	{`class="both bad`, `<rect class="both bad" x="1" y="0" width="28" height="14"/>`, "violation: overlapping holders"},
	{`class="both warn`, `<rect class="both warn" x="1" y="0" width="28" height="14"/>`, "overlap that is not a violation"},
	{`class="broken"`, `<g class="broken"><line class="wire" x1="15" y1="0" x2="15" y2="14"/></g>`, "violation"},
	{` acquire"`, `<g class="msg"><line class="wire" x1="0" y1="7" x2="30" y2="7"/></g>`, "vote request"},
	{` extend"`, `<g class="msg extend"><line class="wire" x1="0" y1="7" x2="30" y2="7"/></g>`, "renewal"},
	{` release"`, `<g class="msg release"><line class="wire" x1="0" y1="7" x2="30" y2="7"/></g>`, "release"},
	{` back"`, `<g class="msg back"><line class="wire" x1="0" y1="7" x2="30" y2="7"/></g>`, "response"},
	{` back no"`, `<g class="msg back no"><line class="wire" x1="0" y1="7" x2="30" y2="7"/></g>`, "rejection or error"},
	{`class="cross"`, `<path class="cross" d="M11 3L19 11M11 11L19 3"/>`, "message lost"},
	{`class="mark ask"`, `<g class="mark ask"><circle cx="15" cy="7" r="4"/></g>`, "acquisition starts or retries"},
	{`class="mark good"`, `<g class="mark good"><circle cx="15" cy="7" r="4"/></g>`, "lock released"},
	{`class="mark warn"`, `<g class="mark warn"><circle cx="15" cy="7" r="4"/></g>`, "acquisition failed, renewal failed or lease lost"},
	{`class="write good"`, `<g class="write good"><circle cx="15" cy="7" r="4.5"/></g>`, "write accepted"},
	{`class="write bad"`, `<g class="write bad"><circle cx="15" cy="7" r="4.5"/></g>`, "stale write accepted"},
	{`class="write rejected"`, `<g class="write rejected"><circle cx="15" cy="7" r="4.5"/></g>`, "write rejected by fencing"},
}

var hidden = regexp.MustCompile(`<g class="msg[^"]* background.*?</g>`)

// legend returns the entries for the initially visible elements of the pictures.
func (p *diagram) legend(pictures template.HTML) []legendEntry {
	const frame = `<svg width="30" height="14">%s</svg>`
	drawn := hidden.ReplaceAllString(string(pictures), "")
	var out []legendEntry
	for _, s := range legendEntries {
		if strings.Contains(drawn, s.mark) {
			out = append(out, legendEntry{template.HTML(fmt.Sprintf(frame, s.picture)), s.text})
		}
	}
	for i, key := range p.keys {
		if len(p.keys) == 1 || i > patterns {
			break
		}
		box := `<rect class="vote" x="1" y="1" width="28" height="12" rx="3"/>`
		if i > 0 {
			box += fmt.Sprintf(`<rect class="pattern" fill="url(#key%d)" x="1" y="1" width="28" height="12"/>`, i)
		}
		out = append(out, legendEntry{template.HTML(fmt.Sprintf(frame, box)), "lock " + p.t.Key(key)})
	}
	return out
}

// patterns is the number of distinct fill patterns for keys. The first key has none.
const patterns = 4

// patternDefs are the patterns, key1 to key4.
const patternDefs = `<defs>` +
	`<pattern id="key1" width="7" height="7" patternUnits="userSpaceOnUse" patternTransform="rotate(45)"><path class="ink" d="M0 0V7"/></pattern>` +
	`<pattern id="key2" width="7" height="7" patternUnits="userSpaceOnUse"><path class="ink" d="M0 3.5H7"/></pattern>` +
	`<pattern id="key3" width="7" height="7" patternUnits="userSpaceOnUse" patternTransform="rotate(-45)"><path class="ink" d="M0 0V7"/></pattern>` +
	`<pattern id="key4" width="9" height="9" patternUnits="userSpaceOnUse"><path class="ink" d="M0 0V9M0 0H9"/></pattern></defs>`

// pattern returns the number of a key's pattern, or 0.
func (l *layout) pattern(key int) int {
	for i, k := range l.keys {
		if k == key && i > 0 {
			return (i-1)%patterns + 1
		}
	}
	return 0
}
