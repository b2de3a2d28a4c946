package dsn

import (
	"cmp"
	"errors"
	"net/url"
	"regexp"
	"strings"
	"sync"
)

var (
	// driverForm matches the DSN of go-sql-driver/mysql, user:password@tcp(host)/database?parameters. Tools
	// such as golang-migrate put a scheme before it.
	driverForm = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^(mysql://|mariadb://)?(?:(.*)@)?(tcp[46]?|unix)\(([^()@]*)\)/([^/?@]*)(?:\?(.*))?$`)
	})
	// shortDriverForm matches user:password@(host)/database and user:password@/database.
	shortDriverForm = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^([\w.-]+)(:.*)?@(?:\(([^()@]*)\))?(/[^/?@]*(?:\?.*)?)$`)
	})
	// mysqlScheme matches the schemes of JDBC, Rails and SQLAlchemy.
	mysqlScheme = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^(?i:jdbc:(mysql|mariadb)|mysql2|trilogy|(mysql|mariadb)\+(pymysql|mysqldb|mysqlconnector|mariadbconnector|aiomysql|asyncmy))://`)
	})
	// mysqlKeywords matches the connection strings of PDO and ADO.NET.
	mysqlKeywords = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`(?i)^((mysql|mariadb):(host|dbname|unix_socket|port|charset)|server|data source)\s*=`)
	})
)

var errDriverForm = errors.New("invalid DSN of go-sql-driver/mysql")

// hasDriverAddress reports whether text has an address in the syntax of go-sql-driver/mysql.
func hasDriverAddress(text string) bool {
	for _, network := range []string{"tcp(", "tcp4(", "tcp6(", "unix("} {
		if strings.HasPrefix(text, network) || strings.Contains(text, "@"+network) || strings.Contains(text, "://"+network) {
			return true
		}
	}
	return false
}

func isDriverForm(text string) bool { return hasDriverAddress(text) && driverForm().MatchString(text) }

// isComplete reports whether text has an address, so that a comma after it is not part of a MySQL password.
func isComplete(text string) bool {
	if isDriverForm(text) {
		return true
	}
	scheme, rest, isURL := strings.Cut(text, "://")
	isMySQL := scheme == "mysql" || scheme == "mariadb"
	return isURL && (!isMySQL || strings.Contains(rest, "/"))
}

// hasPath reports whether text is a DSN of go-sql-driver/mysql, or a URL that continues after its host.
func hasPath(text string) bool {
	_, rest, _ := strings.Cut(text, "://")
	return strings.Contains(rest, "/") || isDriverForm(withNetwork(text))
}

// cutMySQLScheme splits a URL that has the scheme of another MySQL client, which it returns in lowercase.
func cutMySQLScheme(text string) (client, rest string, ok bool) {
	scheme, rest, _ := strings.Cut(text, "://")
	possible := strings.ContainsAny(scheme, ":+2") || scheme == "trilogy" // spares other DSNs the compilation of the pattern
	return strings.ToLower(scheme), rest, possible && !hasDriverAddress(text) && mysqlScheme().MatchString(text)
}

// withNetwork adds the network and address that a DSN of go-sql-driver/mysql may omit. It returns any
// other text unchanged, including a mistyped URL of a known store and a list of DSNs.
func withNetwork(text string) string {
	if strings.Contains(text, "://") || strings.Count(text, "@/")+strings.Count(text, "@(") != 1 || hasDriverAddress(text) {
		return text
	}
	m := shortDriverForm().FindStringSubmatch(text)
	if m == nil || packages[strings.ToLower(m[1])] != "" {
		return text
	}
	user, password, address, rest := m[1], m[2], m[3], m[4]
	return user + password + "@tcp(" + cmp.Or(address, "127.0.0.1:3306") + ")" + rest
}

// mysqlURL converts a DSN of go-sql-driver/mysql to a mysql URL, and returns any other text unchanged.
// The store interprets the parameters.
func mysqlURL(text string) (string, error) {
	if !hasDriverAddress(text) {
		return text, nil
	}
	m := driverForm().FindStringSubmatch(text)
	if m == nil {
		return "", errDriverForm
	}
	scheme, login, network, address, database, query := m[1], m[2], m[3], m[4], m[5], m[6]
	if hasDriverAddress(login) || strings.Contains(login, "://") { // several DSNs, or another scheme
		return "", errDriverForm
	}
	if user, password, found := strings.Cut(login, ":"); scheme == "" && found { // the driver does not unescape them
		login = url.UserPassword(user, password).String()
	} else if scheme == "" {
		login = url.User(user).String()
	}
	if login != "" {
		login += "@"
	}
	if network == "unix" {
		address, query = "", strings.TrimSuffix("socket="+url.QueryEscape(address)+"&"+query, "&")
	}
	return strings.TrimSuffix(cmp.Or(scheme, "mysql://")+login+address+"/"+database+"?"+query, "?"), nil
}

// explainMySQL explains why the DSN of another MySQL client is not accepted, or returns "". err is from parseURL.
func explainMySQL(text string, err error) string {
	const remedy = "; use mysql://user:password@host:port/database"
	switch {
	case err != nil && hasDriverAddress(text):
		return "not a single DSN of the form user:password@tcp(host:port)/database" + remedy + ", and escape special characters in the password"
	case strings.Contains(text, "=") && mysqlKeywords().MatchString(text):
		return "the connection strings of PDO and ADO.NET are not supported" + remedy
	case strings.HasPrefix(text, "jdbc:") && !mysqlScheme().MatchString(text):
		return "the only supported JDBC URLs are jdbc:mysql://host/database and jdbc:mariadb://host/database; use scheme://user:password@host/path"
	}
	return ""
}
