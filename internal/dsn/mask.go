package dsn

import (
	"errors"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// withoutScheme matches a server address, optionally after a scheme that lacks its colon. Any
// other text might contain a password.
var withoutScheme = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^([a-z+]+//)?[0-9]{1,3}(\.[0-9]{1,3}){3}:[0-9]{1,5}$`)
})

var (
	// secretSetting matches the start of a setting such as password=x or Pwd = x.
	secretSetting = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`(?i)(pass(word|wd)?|pwd|secret\w*|token)\s*=`)
	})
	// secretName matches the name of a parameter whose value is a secret.
	secretName = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`pass|pwd|secret|token|credential|^(auth|pw)\b|(api|access|client|server)[_-]?key`)
	})
	// plainPlace matches a port or hosts, and a path.
	plainPlace = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^(?:(\d{1,5})|[\w.-]+(?::\d{1,5})?(?:,[\w.-]+(?::\d{1,5})?)*)(?:/[\w./-]*)?$`)
	})
)

// isPlainOpaque reports whether the text after a scheme without slashes is known to be a path or an
// address. Anything else may be user:password, or the connection string of another client.
func isPlainOpaque(u *url.URL) bool {
	if namesPath(u) {
		return !strings.Contains(u.Opaque, "@")
	}
	m := plainPlace().FindStringSubmatch(u.Opaque)
	return m != nil && (m[1] != "" || storeOf(u) != "")
}

// hasMisplacedSetting reports whether a secret setting is outside the query, as in host;password=x.
func hasMisplacedSetting(u *url.URL) bool {
	return !namesPath(u) && slices.ContainsFunc([]string{u.Opaque, u.Host, u.Path, u.Fragment, u.User.Username()}, secretSetting().MatchString)
}

// Mask returns a DSN that is safe to display.
func Mask(dsn string) string { return mask(dsn, true) }

// HasSecret reports whether a DSN has a secret or is too malformed to tell. Unlike [Mask], it takes the
// word in redis://word@host for a user, as the store does.
func HasSecret(dsn string) bool { return mask(dsn, false) != dsn }

func mask(dsn string, hideRedisUser bool) string {
	u, err := parseURL(dsn)
	if all := Split(dsn); len(all) > 1 && slices.ContainsFunc(all[1:], func(s string) bool { return startsAnother(all[0], s) }) {
		err = errors.New("several DSNs") // the first one's query may contain the others
	}
	if err != nil && strings.Contains(dsn, "://") && startsWithScheme(dsn) {
		scheme, _, _ := strings.Cut(dsn, ":")
		return scheme + "://xxxxx"
	}
	if (err != nil || u.Scheme == "") && withoutScheme().MatchString(dsn) {
		return dsn
	}
	if err != nil || u.Scheme == "" {
		return "xxxxx"
	}
	if u.Opaque != "" && !isPlainOpaque(u) {
		return u.Scheme + ":xxxxx"
	}
	loginInPath := u.Host == "" && !namesPath(u) && strings.Contains(u.Path, "@") // as in redis:/user:password@host
	misplaced := hasMisplacedSetting(u) || hasMisplacedSecret(u) || loginInPath
	if misplaced || hasInvalidParameter(u) {
		return u.Scheme + "://xxxxx"
	}
	password, _ := u.User.Password()
	// Consul has no users, and redis-cli reads a user without a password as the password.
	mayBeSecret := storeOf(u) == "consulstore" || (hideRedisUser && storeOf(u) == "redisstore" && !u.Query().Has("password_file"))
	alone := u.User.Username() != "" && password == "" && mayBeSecret
	if len(secretsOf(u)) == 0 && !alone {
		return dsn
	}
	switch {
	case password != "":
		u.User = url.UserPassword(u.User.Username(), "xxxxx")
	case alone:
		u.User = url.User("xxxxx")
	}
	query := u.Query()
	for key, values := range query {
		if isSecret(key, values) {
			query.Set(key, "xxxxx")
		}
	}
	u.RawQuery = query.Encode()
	return u.String()
}

// hasMisplacedSecret reports whether the path, query or fragment may contain a password, for example
// because two DSNs have an unsupported separator or the password contains # or ?.
func hasMisplacedSecret(u *url.URL) bool {
	for key := range u.Query() {
		if strings.Contains(key, "@") {
			return true
		}
	}
	if strings.Contains(u.Fragment, "@") || strings.HasPrefix(u.Path, "//") {
		return true
	}
	pathResemblesDSN := strings.Contains(u.Path, "@") || strings.HasPrefix(u.Path, "/:") || strings.Contains(u.Path, "://")
	return u.Host != "" && pathResemblesDSN
}

// withoutSecrets returns err unchanged if its message contains no secret from the DSN. Otherwise
// it returns only the masked message, because wrapped errors may also expose the secret.
func withoutSecrets(err error, u *url.URL) error {
	text := err.Error()
	for _, secret := range secretsOf(u) {
		text = strings.ReplaceAll(text, secret, "xxxxx")
	}
	if text == err.Error() {
		return err
	}
	return errors.New(text)
}

// secretsOf returns the secrets in a DSN, both plain and as escaped in a URL. The longest
// come first, so that replacing one leaves no part of another.
func secretsOf(u *url.URL) []string {
	var plain []string
	if password, ok := u.User.Password(); ok {
		plain = append(plain, password)
	}
	for key, values := range openerQuery(u) {
		if isSecret(key, values) {
			plain = append(plain, values...)
		}
	}
	var all []string
	for _, s := range plain {
		if s != "" {
			_, inUser, _ := strings.Cut(url.UserPassword("", s).String(), ":")
			all = append(all, s, url.QueryEscape(s), url.PathEscape(s), inUser)
		}
	}
	slices.SortFunc(all, func(a, b string) int { return len(b) - len(a) })
	return all
}

// isSecret reports whether the values of a query parameter may contain a secret.
func isSecret(key string, values []string) bool {
	key = strings.ToLower(key)
	switch key {
	case "password_file", "passfile", "token_file": // paths
		return false
	case "authmechanismproperties": // MongoDB's, which can include AWS_SESSION_TOKEN
		return true
	case "endpoint": // a URL, which can include a password
		return strings.Contains(strings.Join(values, ""), "@")
	}
	// A wrong separator, such as a space or a comma, leaves a secret in another parameter's value.
	return secretName().MatchString(key) || slices.ContainsFunc(values, secretSetting().MatchString)
}
