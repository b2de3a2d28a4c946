package dsn

import (
	"net/url"
	"slices"
	"strings"
)

var (
	// prefersTLS lists the schemes of the clients whose current releases use TLS by default.
	prefersTLS = strings.Fields(`jdbc:mysql jdbc:mariadb mysql2 mysql+mysqldb mysql+mysqlconnector mysql+pymysql
		mariadb+mysqldb mariadb+mysqlconnector mariadb+pymysql`)

	// The MySQL store derives its TLS mode from these parameters. They are in the form that fold returns.
	caParameters  = []string{"cacert", "sslca", "serversslcert"}
	tlsParameters = append(strings.Fields("tls ssl sslmode usessl sslaccept cert key sslcert sslkey ssldisabled"), caParameters...)
)

// parseForClient parses the part after the scheme of another MySQL client as a mysql URL. The store does not
// learn that scheme, so whatever it implies about TLS becomes a parameter.
func parseForClient(client, rest string) (*url.URL, error) {
	u, err := url.Parse("mysql://" + rest)
	if err != nil || !slices.Contains(prefersTLS, client) || hasInvalidParameter(u) {
		return u, err
	}
	query := u.Query()
	if client == "jdbc:mysql" {
		replaceLegacyTLS(query)
	}
	if !hasAny(query, tlsParameters...) {
		query.Set("tls", "preferred")
	}
	u.RawQuery = query.Encode()
	return u, nil
}

// replaceLegacyTLS replaces the three parameters that preceded sslMode in Connector/J. It leaves a
// value that is not a boolean, which the store rejects.
func replaceLegacyTLS(query url.Values) {
	use, hasUse := cutBool(query, "usessl")
	require, hasRequire := cutBool(query, "requiressl")
	verify, hasVerify := cutBool(query, "verifyservercertificate")
	var mode string
	switch {
	case hasAny(query, "sslmode"), !hasUse && !hasRequire && !hasVerify:
		return
	case hasUse && !use:
		mode = "DISABLED"
	case verify && hasAny(query, caParameters...):
		mode = "VERIFY_CA"
	case verify: // anyone can get a certificate from a public CA, so the name must match too
		mode = "VERIFY_IDENTITY"
	case require:
		mode = "REQUIRED"
	case hasRequire || hasVerify:
		mode = "PREFERRED"
	default: // useSSL=true alone means PREFERRED to Connector/J, but a user who asks for TLS may rely on verification
		mode = "VERIFY_IDENTITY"
	}
	query.Set("sslMode", mode)
}

// cutBool removes and returns a parameter that occurs once and is a boolean of Connector/J.
func cutBool(query url.Values, name string) (value, found bool) {
	var keys, values []string
	for key := range query {
		if fold(key) == name {
			keys, values = append(keys, key), append(values, query[key]...)
		}
	}
	if len(values) != 1 || !slices.Contains([]string{"true", "yes", "false", "no"}, fold(values[0])) {
		return false, false
	}
	query.Del(keys[0])
	return fold(values[0]) == "true" || fold(values[0]) == "yes", true
}

func hasAny(query url.Values, names ...string) bool {
	for key := range query {
		if slices.Contains(names, fold(key)) {
			return true
		}
	}
	return false
}

// fold removes the differences between spellings such as ssl-mode, ssl_mode and sslMode, as the store does.
func fold(word string) string {
	return strings.ToLower(strings.NewReplacer("-", "", "_", "", " ", "").Replace(word))
}
