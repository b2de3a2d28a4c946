// Package dsn parses the addresses of stores, explains common mistakes in them and masks their secrets.
package dsn

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// Split splits a list of DSNs at whitespace, and at commas that precede another DSN.
func Split(text string) []string {
	if keywordForm().MatchString(text) {
		return []string{strings.TrimSpace(text)} // one value, for which Parse shows the URL form
	}
	var found []string
	for word := range strings.FieldsSeq(strings.TrimPrefix(text, "\ufeff")) {
		for i, part := range strings.Split(word, ",") {
			part = strings.Trim(part, `"'`)
			if i == 0 || startsAnother(found[len(found)-1], part) {
				found = append(found, part)
			} else {
				found[len(found)-1] += "," + part
			}
		}
	}
	for i := range found {
		found[i] = strings.Trim(found[i], ",")
	}
	return slices.DeleteFunc(found, func(s string) bool { return s == "" })
}

// startsAnother reports whether text is a DSN of its own, and not the rest of the previous one.
func startsAnother(previous, text string) bool {
	if withNetwork(text) != text { // the end of a password looks the same, as in postgres://u:a,b@/db
		return hasPath(previous) || (strings.Contains(text, "@(") && isComplete(previous))
	}
	return startsWithScheme(strings.TrimPrefix(text, "jdbc:")) || (isDriverForm(text) && isComplete(previous))
}

// These patterns are compiled on first use, because the CLI must start quickly.
var (
	// keywordForm matches a libpq connection string such as "host=h port=5432".
	keywordForm = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`(?i)^[\s"'\x{feff}]*(host|hostaddr|port|user|password|passfile|dbname|service|ssl\w+|application_name|connect_timeout|options)\s*=`)
	})
	// hostList matches comma-separated hosts with optional ports.
	hostList = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^([\w.-]+|\[[\w:.]+\])(:\d+)?(,([\w.-]+|\[[\w:.]+\])(:\d+)?)+$`)
	})
	// mongoHosts splits a MongoDB DSN around its hosts, if there are several and the last has no port.
	mongoHosts = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^(mongodb://(?:[^/?#]*@)?)([^/?#@]*,[\w.-]+)([/?#].*)?$`)
	})
)

// startsWithScheme reports whether text begins with a scheme and a slash, unlike host:port.
func startsWithScheme(text string) bool {
	scheme, rest, _ := strings.Cut(text, ":")
	u, err := url.Parse(scheme + ":")
	return err == nil && u.Scheme != "" && strings.HasPrefix(rest, "/")
}

// parseURL is url.Parse, but also accepts a list of MongoDB hosts in which only the last lacks a port.
// It adds the default port, because url.Parse takes everything after the last colon for a port. It
// converts the forms of other MySQL clients.
func parseURL(text string) (*url.URL, error) {
	if client, rest, ok := cutMySQLScheme(text); ok {
		return parseForClient(client, rest)
	}
	text, err := mysqlURL(withNetwork(text))
	if err != nil {
		return nil, err
	}
	if arn, ok := strings.CutPrefix(text, "dynamodb://arn:aws"); ok && !strings.Contains(arn, "@") { // a host cannot contain an ARN
		text = "dynamodb:///arn:aws" + arn
	}
	if !strings.HasPrefix(text, "mongodb:") {
		return url.Parse(text)
	}
	if m := mongoHosts().FindStringSubmatch(text); m != nil && hostList().MatchString(m[2]) && strings.Contains(m[2], ":") {
		text = m[1] + m[2] + ":27017" + m[3]
	}
	return url.Parse(text)
}

// Parse parses a DSN. Its error describes the problem and contains no secrets.
func Parse(text string) (*url.URL, error) {
	if text == "" {
		return nil, errors.New("the DSN is empty; use scheme://host/path, such as redis://host:6379")
	}
	u, err := parseURL(text)
	var why string
	if err != nil {
		why = explainParseError(text)
	} else {
		why = explainInvalid(u)
	}
	if all := Split(text); len(all) > 1 && startsAnother(all[0], all[len(all)-1]) {
		why = fmt.Sprintf("appears to contain %d DSNs; pass each one separately", len(all))
	}
	if keywordForm().MatchString(text) {
		why = "keyword/value connection strings are not supported; use postgres://user@host:port/database?sslmode=require"
	}
	if other := explainMySQL(text, err); other != "" {
		why = other
	}
	if why != "" {
		return nil, fmt.Errorf("DSN %q: %s", Mask(text), why)
	}
	return u, nil
}

const (
	noScheme       = "missing scheme; use scheme://host/path, such as redis://host:6379"
	escapePassword = "escape special characters in a password: %25 for %, %2F for /, %3F for ?, %23 for #, %40 for @"
)

// explainParseError explains why text is not a URL. The parser's error would quote the text, including any
// password.
func explainParseError(text string) string {
	if scheme, _, _ := strings.Cut(text, ":"); !startsWithScheme(scheme + ":/") {
		return noScheme
	}
	_, rest, _ := strings.Cut(text, "://")
	host, _, _ := strings.Cut(rest[strings.LastIndex(rest, "@")+1:], "/")
	switch { // libpq accepts these two forms
	case strings.HasPrefix(strings.ToUpper(host), "%2F"):
		return "the host is a socket path; use postgres:///database?host=/run/postgresql, or unix:///path/redis.sock for Redis"
	case hostList().MatchString(host):
		return "in a list of hosts, use host names and a port for every host, such as a:5001,b:5002; " + escapePassword
	}
	return "invalid host, port or character; use scheme://user:password@host:port/path, and " + escapePassword
}

// explainInvalid explains why a URL is not a valid DSN for any store, or returns "".
func explainInvalid(u *url.URL) string {
	switch {
	case u.Scheme == "":
		return noScheme
	case hasMisplacedSetting(u):
		return "a password or token is outside the parameters; use scheme://user:password@host/path?name=value&name=value"
	case hasMisplacedSecret(u):
		return "unexpected @, : or // after the host; escape special characters in a password (%40 for @, %2F for /, " +
			"%3F for ?, %23 for #), and separate multiple DSNs with spaces"
	case hasInvalidParameter(u):
		return "invalid parameter; write ? only once, separate parameters with &, and escape special characters " +
			"in a value (%3F for ?, %23 for #, %3B for ;, %25 for %)"
	case u.Opaque == "" && u.Host == "" && u.Path == "":
		return "missing host or path; use scheme://host/path, such as redis://localhost:6379"
	case u.Host != "" && u.Hostname() == "":
		return "missing host before the port; use " + u.Scheme + "://localhost:PORT for this machine"
	}
	return ""
}

// hasInvalidParameter reports whether a parameter has a semicolon or an invalid escape, or may follow a second ? or
// a #. URL.Query would silently drop it, even if it enables TLS or selects the server.
func hasInvalidParameter(u *url.URL) bool {
	_, err := url.ParseQuery(u.RawQuery)
	return err != nil || strings.Contains(u.RawQuery, "?") || u.Fragment != ""
}

// namesPath reports whether a DSN refers to a local resource rather than a host.
func namesPath(u *url.URL) bool {
	return slices.Contains([]string{"file", "sqlite", "memory", "unix"}, u.Scheme) || strings.HasSuffix(u.Path, ".sock")
}
