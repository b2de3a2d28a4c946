// Package blocks updates the generated parts of Markdown pages.
package blocks

import "strings"

// Replace replaces the text between a block's markers. A page without them is returned unchanged.
func Replace(page, block, text string) string {
	const end = "<!-- /bench -->"
	mark := "<!-- bench: " + block + " -->\n"
	before, rest, found := strings.Cut(page, mark)
	if !found {
		return page
	}
	_, after, found := strings.Cut(rest, end)
	if !found {
		return page
	}
	return before + mark + "\n" + strings.TrimSpace(text) + "\n\n" + end + after
}
