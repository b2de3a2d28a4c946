package scenario

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"unicode"

	"go.yaml.in/yaml/v4"
)

// The YAML library rejects some text that scenario files may contain: a 1.2 directive,
// control characters and JSON's surrogate pairs, such as \ud83d\ude00. A pair is replaced with a
// private-use character while the file is parsed.

const firstPlaceholder = 0xF0000

var (
	versionDirective = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`(?m)^%YAML[ \t]+1\.2\b`) })
	keyInBraces      = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`[{,]\s*[a-z-]+:`) })
	unusualAnchor    = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`[&*][\w-]*(?:[./]\w|[^[:ascii:]])[\pL\pN_./-]*`) })
	unsupported      = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`\\\\|\\u[dD][89abAB][[:xdigit:]]{2}\\u[[:xdigit:]]{4}|[\x{F0000}-\x{10FFFF}]`)
	})
)

// repair turns {at:1s} into {at: 1s}, and renames anchors such as &größe that the library rejects. It
// can also change strings, so it is only for files that are invalid as they are.
func repair(text string) string {
	return unusualAnchor().ReplaceAllStringFunc(keyInBraces().ReplaceAllString(text, "$0 "), func(anchor string) string {
		return fmt.Sprintf("%c%x", anchor[0], anchor[1:])
	})
}

// placeholders holds the text that each private-use character stands for.
type placeholders []string

// hide returns text in a form that the library accepts, with the same line numbers.
func (p *placeholders) hide(text string) string {
	text = strings.Map(func(r rune) rune {
		if r != '\n' && r != '\t' && unicode.In(r, unicode.Cc, unicode.Zl, unicode.Zp) {
			return ' '
		}
		return r
	}, versionDirective().ReplaceAllString(text, "%YAML 1.1"))
	return unsupported().ReplaceAllStringFunc(text, func(match string) string {
		*p = append(*p, match)
		return string(rune(firstPlaceholder + len(*p) - 1))
	})
}

// restore replaces the placeholders in n and its descendants.
func (p placeholders) restore(n *yaml.Node) {
	var value strings.Builder
	for _, r := range n.Value {
		text := string(r)
		if i := int(r - firstPlaceholder); i >= 0 && i < len(p) {
			text = p[i]
			if n.Style&yaml.DoubleQuotedStyle != 0 {
				_ = json.Unmarshal([]byte(`"`+text+`"`), &text) // every match is valid in a JSON string
			}
		}
		value.WriteString(text)
	}
	n.Value = value.String()
	for _, child := range n.Content {
		p.restore(child)
	}
}
