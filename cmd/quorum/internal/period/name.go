package period

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/quorumlock/quorum/internal/settings/machinestores"
)

// The patterns describe what people write for a recurring job. They match lower case.
const (
	unit      = `(s|m|h|d|w|y|mo|(sec(ond)?|min(ute)?|hr|hour|day|wk|week|month|quarter|year)s?)`
	duration  = `(\d{1,5}([.,]\d+)? ?` + unit + ` ?)+\d{0,2}|p(t?\d+[ymwdhs])+|0`
	timeOfDay = `(\D*\s)?\d{1,2}(:\d\d){1,2}(\D*|[+-][\d:]+)|\d{1,2}(\.\d\d)? ?[ap]m`
	word      = `(second|minute|hour|day|night|week|month|quarter|year)(s|ly)?|(bi|fort|half|twice)-?(hour|dai|week|month|night)ly|daily|annually|` +
		`yesterday|today|tomorrow|tonight|midnight|noon|now|always|once|week(day|end)s?|(mon|tues|wednes|thurs|fri|satur|sun)days?`
	phrase = `(every|each|once|twice|per|at|daily|nightly|weekly|monthly) .*|(every|each|once-a|once-per)[-_]?(\d*[-_]?` + unit + `|` + word + `)|rate\(.*|(` + word + `)@.*`
)

// checkName returns an error if a value in lower case was probably not meant as a one-off name. As a
// name, it would let the job run once and then skip it silently.
func checkName(name string) error {
	const remedy = "; use an interval such as 5m, a cron schedule such as '0 3 * * *', minute, hour, day, week or month, or a unique name such as v2.7"
	bare, _, _ := strings.Cut(name, " #") // an environment file may keep a comment or punctuation
	bare = strings.TrimFunc(bare, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	isCommit := regexp.MustCompile(`^[0-9a-f]{7,}$`).MatchString(name)
	recurring := regexp.MustCompile(`^(` + duration + `|` + timeOfDay + `|` + word + `|` + phrase + `)$`)
	switch {
	case name == "":
		return errors.New("the value is empty, perhaps because a variable is not set" + remedy)
	case strings.HasPrefix(name, "-") || strings.HasPrefix(name, "–"):
		return errors.New("the value looks like a flag, perhaps because a variable is not set" + remedy)
	case strings.ContainsAny(name, "$`{}%<>"):
		return errors.New("the value contains a variable or template that was not expanded" + remedy)
	case !isCommit && (recurring.MatchString(bare) || isMisspelledPeriod(name)):
		return errors.New("this is not a supported period, and as a name it would run only once" + remedy)
	}
	return nil
}

// isMisspelledPeriod reports whether text has no digits and is one edit or transposition away from the
// name of a period. An edit must preserve the first letter, so "may" does not match "day".
func isMisspelledPeriod(text string) bool {
	words := []string{"minute", "hour", "day", "week", "month", "hourly", "daily", "nightly", "weekly", "monthly", "yearly"}
	return !strings.ContainsAny(text, "0123456789") && slices.ContainsFunc(words, func(word string) bool {
		return text[0] == word[0] && machinestores.EditDistance(text, word) <= 1
	})
}

// MayLackUnit reports whether a one-off name is a round number, such as 5 or 3600, and not a year.
func MayLackUnit(name string) bool {
	n, err := strconv.Atoi(name)
	isYear := n >= 2000 && n < 2100
	return err == nil && n%5 == 0 && n < 100_000 && !isYear
}
