package config

import (
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"
	"sync"

	"github.com/joho/godotenv"

	"github.com/quorumlock/quorum/internal/machinestores"
)

// A service often gets .env through its shell, while a cron job lets quorum read it. Different values
// would select different locks, so a variable has the value that a shell gives it, or an error.
//
// godotenv gets one assignment at a time, and only in the forms that it reads as a shell does. It does not
// get to expand references: it ignores the environment, lowercase names and defaults, takes an unset
// variable as empty, and has no size limit. No error quotes a value, or a name that is part of one.

// dollar replaces each $ that a shell would expand, which hides it from godotenv.
const dollar = "\x00"

var (
	// statement matches the next line, and the further lines of a quoted value.
	statement = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^[ \t]*(?:export[ \t]+)?(?:([\w.-]+)[ \t]*=` +
			`([ \t]*(?:'[^']*'|"(?s:\\.|[^"\\])*")|.*?)|set[ \t]+[-+]\w+(?:[ \t]+\w+)?|[\w.-]*)[ \t]*(?:(?:^|[ \t])#.*)?(?:\n|$)`)
	})
	// portableValue matches a value in single quotes, in double quotes or without quotes.
	portableValue = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^(?:'[^'\x00]*'|"(?:[^"\\\x60\x00]|\\["\\$])*"|(?:[^'"\\;\x60\x00]|\\\$)*)$`)
	})
	// homeDirectory matches a ~ that a shell expands in a value without quotes.
	homeDirectory = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`(?:^|:-?)~`) })
	// furtherAssignment matches another variable in a value without quotes, as in export A=1 B=2.
	furtherAssignment = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`[ \t;](\w+)=`) })
	// dotenvReference matches $NAME, ${NAME} and ${NAME:-default}, or else the start of another expansion.
	dotenvReference = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`\x00(?:([A-Za-z_]\w*)|\{([A-Za-z_]\w*)(:-[^{}\x00]*)?\}|[-\d{([@*#?!\x00])`)
	})
	hideDollars = strings.NewReplacer(`\\`, `\\`, `\$`, `\$`, `$`, dollar)
)

var (
	errNotPortable = errors.New("the value has quotes, backslashes or shell syntax that programs read differently; " +
		"put the literal value in single quotes, or set the variable in the environment")
	errBadReference = errors.New("a $ in the value refers to a variable that is not set in an earlier line or in the environment, " +
		"or has another form than $NAME, ${NAME} or ${NAME:-default}; if the $ is literal, put the value in single quotes")
)

// dotenv holds the variables of a .env file. Other programs share the file, so an invalid value is an
// error only when it is used.
type dotenv map[string]dotenvValue

type dotenvValue struct {
	text string
	line int // of the assignment that has the error
	err  error
}

// readDotenv reads the .env file, which need not exist.
func (x *expander) readDotenv() (dotenv, error) {
	variables := dotenv{}
	content, err := machinestores.ReadFile(x.dotenvPath)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for rest, line := machinestores.PlainText(content), 1; rest != ""; {
		found := statement().FindStringSubmatch(rest)
		if found == nil { // it may be a command that sets any variable
			return nil, fmt.Errorf("%s, line %d: expected NAME=value or a comment that starts with #", x.dotenvPath, line)
		}
		if name, source := found[1], strings.Trim(found[2], " \t"); name != "" {
			variables[name] = x.evaluate(source, line, variables)
			for _, further := range furtherAssignment().FindAllStringSubmatch(unquotedPart(source), -1) {
				variables[name] = dotenvValue{"", line, errNotPortable}
				variables[further[1]] = variables[name]
			}
		}
		rest, line = rest[len(found[0]):], line+strings.Count(found[0], "\n")
	}
	return variables, nil
}

// evaluate returns the value of the text after an equals sign. As in a shell, an earlier line overrides
// the environment.
func (x *expander) evaluate(source string, line int, earlier dotenv) dotenvValue {
	text, err := unquote(source)
	if err != nil {
		return dotenvValue{"", line, err}
	}
	var out strings.Builder
	for {
		at := dotenvReference().FindStringIndex(text)
		if at == nil {
			err := x.write(&out, text)
			return dotenvValue{strings.ReplaceAll(out.String(), dollar, "$"), line, err}
		}
		found := dotenvReference().FindStringSubmatch(text[at[0]:at[1]])
		name := found[1] + found[2]
		alternative, optional := strings.CutPrefix(found[3], ":-")
		value, set := earlier[name]
		if !set {
			value.text, set = variable(x.environ, name)
		}
		switch {
		case name == "" || (!set && !optional):
			return dotenvValue{"", line, errBadReference}
		case value.err != nil:
			return value
		case value.text == "":
			value.text = alternative
		}
		if err := x.write(&out, text[:at[0]], value.text); err != nil {
			return dotenvValue{"", line, err}
		}
		text = text[at[1]:]
	}
}

// unquotedPart returns source, unless all of it is in one pair of quotes.
func unquotedPart(source string) string {
	if strings.ContainsAny(source, `'"`) && portableValue().MatchString(source) {
		return ""
	}
	return source
}

// unquote removes the quotes and escapes of a value, and marks its references with [dollar].
func unquote(source string) (string, error) {
	losesLastQuote := strings.HasSuffix(source, `\""`) // godotenv trims both quotes
	if losesLastQuote || !portableValue().MatchString(source) || homeDirectory().MatchString(unquotedPart(source)) {
		return "", errNotPortable
	}
	if !strings.HasPrefix(source, "'") {
		source = hideDollars.Replace(source)
	}
	values, err := godotenv.Unmarshal("V=" + source)
	if err != nil { // it quotes the value
		return "", errNotPortable
	}
	return values["V"], nil
}
