package config

import (
	"fmt"
	"slices"

	"github.com/quorumlock/quorum/internal/settings/machinestores"
)

// Warnings describes the top-level keys of the configuration file that were read as the names of
// other resources but are probably meant as settings, such as new_store for new_stores. Programs
// should log them.
func (s *Settings) Warnings() []string {
	return slices.DeleteFunc(slices.Clone(s.warnings), func(text string) bool { return text == s.suspicion })
}

// addWarnings sets the warnings of each resource. A program that selects a resource by a suspicious
// name evidently means it, so that resource gets no warning about itself.
func (f *file) addWarnings(all map[string]*Settings) {
	var common Settings
	for _, name := range sortedKeys(all) {
		if _, inFile := f.values[name]; inFile {
			all[name].suspicion = f.warning(name)
		}
		common.addWarning(all[name].suspicion)
	}
	for _, s := range all {
		s.warnings = slices.Clip(common.warnings)
	}
}

func (s *Settings) addWarning(text string) {
	if text != "" {
		s.warnings = append(s.warnings, text)
	}
}

// warning returns the warning about a top-level key, or "".
func (f *file) warning(name string) string {
	value, setting := f.values[name], machinestores.SimilarSetting(name)
	_, isTable := value.(map[string]any)
	// Only the lists of stores take a DSN, so "order: redis://host" is a resource.
	plausible := !isStoreList(value) || setting == "stores" || setting == "new_stores"
	if isTable || setting == "" || !plausible {
		return ""
	}
	advice := fmt.Sprintf("did you mean %q?", setting)
	if _, hasDefault := f.values[Default]; hasDefault {
		advice = fmt.Sprintf("did you mean %q in the %q resource?", setting, Default)
	}
	return fmt.Sprintf("%s: %q is read as the name of a resource; %s (if it is a resource, list its DSNs under a nested stores key)",
		f.place(name, ""), name, advice)
}

// suggestion returns the end of an error about an unknown setting: the similar one, or else advice.
func suggestion(name, advice string) string {
	if setting := machinestores.SimilarSetting(name); setting != "" {
		return fmt.Sprintf("did you mean %q?", setting)
	}
	return advice
}

// isStoreList reports whether the value of a top-level key can list stores.
func isStoreList(v any) bool {
	switch v.(type) {
	case string, []any, error: // an error replaces a string with an undefined variable
		return true
	}
	return false
}
