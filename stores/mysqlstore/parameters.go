package mysqlstore

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// tlsMode is a value of the parameter tls, or empty if the DSN has none.
type tlsMode string

const (
	tlsOff        tlsMode = "false"
	tlsPreferred  tlsMode = "preferred"
	tlsUnverified tlsMode = "skip-verify"
	tlsVerifyCA   tlsMode = "verify-ca"
	tlsVerifyName tlsMode = "true"
)

// The keys of these tables are in the form that fold returns.
var (
	// tlsModes has the values of go-sql-driver, the mysql client, the JDBC drivers, Rails and Prisma.
	tlsModes = map[string]tlsMode{
		"false": tlsOff, "0": tlsOff, "disabled": tlsOff, "disable": tlsOff,
		"preferred":  tlsPreferred,
		"skipverify": tlsUnverified, "required": tlsUnverified, "require": tlsUnverified, "trust": tlsUnverified, "acceptinvalidcerts": tlsUnverified,
		"verifyca": tlsVerifyCA,
		"true":     tlsVerifyName, "1": tlsVerifyName, "verifyidentity": tlsVerifyName, "verifyfull": tlsVerifyName, "strict": tlsVerifyName,
	}
	modeParameters = []string{"tls", "ssl", "sslmode", "usessl", "sslaccept"}

	// tlsSwitches are the booleans with which SQLAlchemy's drivers, Rails and MariaDB Connector/J select a
	// mode. The first that has the given value applies.
	tlsSwitches = []tlsSwitch{
		{"sslverifyidentity", true, tlsVerifyName},
		{"sslcheckhostname", true, tlsVerifyName},
		{"sslverify", true, tlsVerifyName},
		{"sslverifycert", true, tlsVerifyCA},
		{"trustservercertificate", true, tlsUnverified},
		{"disablesslhostnameverification", true, tlsVerifyCA},
		{"sslcheckhostname", false, tlsVerifyCA},
		{"ssldisabled", true, tlsOff},
	}

	// versionParameters list the permitted versions of TLS.
	versionParameters = strings.Fields("enabledtlsprotocols tlsversions enabledsslprotocolsuites")

	// keyStores name files in the formats of Java and Prisma.
	keyStores = strings.Fields("trustcertificatekeystoreurl clientcertificatekeystoreurl truststore keystore sslidentity")

	// limitParameters set the size of the pool in Prisma, Node.js, Rails and MariaDB Connector/J.
	limitParameters = strings.Fields("connectionlimit pool maxconnections maxpoolsize")

	// aliases maps the parameters of other clients to the store's.
	aliases = map[string]string{
		"sslca": "cacert", "sslcert": "cert", "sslkey": "key", "unixsocket": "socket", "socketpath": "socket",
		"serversslcert": "cacert", "localsocket": "socket", "user": "user", "password": "password",
	}

	// ignored parameters configure an application's own queries and connections. None selects the data or
	// protects the connection.
	ignored = strings.Fields(`charset collation encoding characterencoding useunicode parsetime loc timezone servertimezone
		connectiontimezone serverversion interpolateparams multistatements allowmultiqueries rewritebatchedstatements zerodatetimebehavior
		timeout readtimeout writetimeout connecttimeout sockettimeout pooltimeout reconnect autoreconnect
		maxallowedpacket allownativepasswords allowpublickeyretrieval
		clientfoundrows rejectreadonly checkconnliveness columnswithalias compress timetruncate tinyint1isbool connectionattributes
		allowallfiles allowoldpasswords allowfallbacktoplaintext
		createdatabaseifnotexist uselegacydatetimecode usejdbccomplianttimezoneshift cacheprepstmts prepstmtcachesize prepstmtcachesqllimit
		useserverprepstmts uselocalsessionstate cacheresultsetmetadata cacheserverconfiguration elidesetautocommits maintaintimestats
		tinyint1isbit usecompression usecursorfetch useaffectedrows nullcatalogmeanscurrent charactersetresults connectioncollation
		tcpkeepalive maxreconnects failoverreadonly minpoolsize binaryprefix localinfile checkouttimeout idletimeout
		allowlocalinfile poolname maxidletime poolvalidmindelay useresetconnection registerjmxpool`)
)

type tlsSwitch struct {
	parameter string
	value     bool
	mode      tlsMode
}

const cleartextParameter = "allowcleartextpasswords"

// fold removes the differences between spellings such as ssl-mode, ssl_mode and sslMode.
func fold(word string) string {
	return strings.ToLower(strings.NewReplacer("-", "", "_", "", " ", "").Replace(word))
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", quorum.ErrInvalidOption, fmt.Sprintf(format, args...))
}

// withoutAliases returns a DSN that uses the store's names for files and has its login before the
// host. It returns an error together with the rest of the DSN.
func withoutAliases(dsn *url.URL) (_ *url.URL, err error) {
	u := *dsn
	original, query := dsn.Query(), dsn.Query()
	for key, values := range original {
		name := aliases[fold(key)]
		if key == "sslcert" && len(valuesOf(original, "sslkey", "key", "sslca", "cacert")) == 0 { // Prisma's name for the CA
			name = "cacert"
		}
		if name == "" || name == key {
			continue
		}
		if query.Has(name) {
			err = invalid("the DSN has both %s and %s; remove one", key, name)
		}
		query[name] = values
		query.Del(key)
	}
	if query.Has("user") || query.Has("password") {
		password, hasPassword := u.User.Password()
		twoUsers := query.Has("user") && u.User.Username() != ""
		twoPasswords := query.Has("password") && hasPassword
		if twoUsers || twoPasswords {
			err = invalid("the DSN has a user or password both before the host and in a parameter; remove one")
		}
		u.User = url.UserPassword(u.User.Username()+query.Get("user"), password+query.Get("password"))
		query.Del("user")
		query.Del("password")
	}
	if !maps.EqualFunc(original, query, slices.Equal) {
		u.RawQuery = query.Encode()
	}
	return &u, err
}

// valuesOf returns the values of all spellings of some parameters.
func valuesOf(query url.Values, names ...string) (values []string) {
	for key := range query {
		if slices.Contains(names, fold(key)) {
			values = append(values, query[key]...)
		}
	}
	return values
}

func isFalse(query url.Values, name string) bool {
	return slices.ContainsFunc(valuesOf(query, name), func(value string) bool {
		on, err := strconv.ParseBool(fold(value))
		return err == nil && !on
	})
}

// connectionLimit returns how many connections the store may use. To some clients, 0 means no limit and
// pool is a boolean, so only a positive number counts.
func connectionLimit(dsn *url.URL) int {
	limit := maxConnections
	for _, value := range valuesOf(dsn.Query(), limitParameters...) {
		if n, err := strconv.Atoi(value); err == nil && n > 0 {
			limit = min(limit, n)
		}
	}
	return limit
}

// checkNames rejects the parameters that the store can neither honor nor safely ignore.
func checkNames(dsn *url.URL) error {
	if len(valuesOf(dsn.Query(), keyStores...)) > 0 {
		return invalid("key stores are not supported; export their contents as PEM files, and set cacert, cert and key instead")
	}
	known, rest := slices.Concat(modeParameters, limitParameters, ignored, []string{cleartextParameter}), url.Values{}
	for _, s := range tlsSwitches {
		known = append(known, s.parameter)
	}
	for key, values := range dsn.Query() {
		// The store uses TLS 1.2 or later.
		harmless := slices.Contains(versionParameters, fold(key)) && strings.Contains(values[0], "TLSv1.2")
		if !harmless && !slices.Contains(known, fold(key)) {
			rest[key] = values
		}
	}
	return kvstore.CheckParameters(&url.URL{Scheme: dsn.Scheme, RawQuery: rest.Encode()}, "table", "tls", "cacert", "cert", "key", "socket", "allow_volatile")
}

// switchedMode returns the mode that tlsSwitches select, if any.
func switchedMode(query url.Values) (mode tlsMode, err error) {
	for _, s := range tlsSwitches {
		for _, value := range valuesOf(query, s.parameter) {
			on, err := strconv.ParseBool(fold(value))
			if err != nil {
				return "", invalid("%s must be either true or false", s.parameter)
			}
			if mode == "" && on == s.value {
				mode = s.mode
			}
		}
	}
	return mode, nil
}

// selectedMode returns the mode on which all parameters agree, if any selects one.
func selectedMode(query url.Values) (tlsMode, error) {
	switched, err := switchedMode(query)
	if err != nil {
		return "", err
	}
	if isFalse(query, "usessl") && switched == tlsUnverified { // trustServerCertificate applies only to TLS
		switched = ""
	}
	mode := switched
	for key, values := range query {
		if !slices.Contains(modeParameters, fold(key)) {
			continue
		}
		for _, value := range values {
			next := tlsModes[fold(value)]
			relaxed := switched == tlsUnverified || switched == tlsVerifyCA
			refined := fold(key) == "usessl" && next == tlsVerifyName && relaxed
			switch {
			case next == "":
				return "", invalid("the value of %s is not supported; use tls=true, verify-ca, skip-verify, preferred or false, and set cacert to trust a private CA", key)
			case refined, next == tlsPreferred && switched != "" && switched != tlsOff: // preferred may be the scheme's default
			case mode != "" && mode != next:
				return "", invalid("the DSN has parameters that select different TLS modes; keep only one, such as tls=true")
			default:
				mode = next
			}
		}
	}
	return mode, nil
}

// parseParameters rejects unknown and contradictory parameters, and returns the TLS mode.
func parseParameters(dsn *url.URL) (tlsMode, error) {
	if err := checkNames(dsn); err != nil {
		return "", err
	}
	query := dsn.Query()
	mode, err := selectedMode(query)
	if err != nil {
		return "", err
	}
	files := query.Has("cacert") || query.Has("cert") || query.Has("key")
	socket := query.Get("socket") != ""
	requiresTLS := mode != "" && mode != tlsOff && mode != tlsPreferred
	unspecified := mode == "" && !files
	switch {
	case files && mode == tlsOff, socket && (files || requiresTLS):
		return "", invalid("TLS, cacert, cert and key cannot be combined with tls=false or socket")
	case mode == tlsVerifyCA && query.Get("cacert") == "":
		return "", invalid("tls=verify-ca needs cacert, because anyone can get a certificate from a public CA; set cacert to the server's CA file")
	case !socket && unspecified && isFalse(query, "ssldisabled"):
		return tlsPreferred, nil
	case socket, unspecified:
		return tlsOff, nil
	case mode == "":
		return tlsVerifyName, nil
	}
	return mode, nil
}

// parseCleartext reports whether the DSN explicitly allows or forbids the cleartext plugin.
func parseCleartext(dsn *url.URL) (allowed, forbidden bool, err error) {
	for key, values := range dsn.Query() {
		if fold(key) != cleartextParameter {
			continue
		}
		for _, value := range values {
			on, err := strconv.ParseBool(fold(value))
			allowed = allowed || on
			forbidden = forbidden || !on
			if err != nil || (allowed && forbidden) {
				return false, false, invalid("%s must be either true or false", key)
			}
		}
	}
	return allowed, forbidden, nil
}

// with returns the mode for a connection that has the given files, which a reload may have added. As in
// the mysql client, a CA is never ignored.
func (m tlsMode) with(files *tls.Config) tlsMode {
	switch {
	case m == tlsOff && (files.RootCAs != nil || files.GetClientCertificate != nil):
		return tlsVerifyName
	case m != tlsVerifyName && files.RootCAs != nil:
		return tlsVerifyCA
	}
	return m
}

// apply makes a configuration verify as much as the mode requires. It returns nil for tlsOff.
func (m tlsMode) apply(c *tls.Config, host string) *tls.Config {
	if m == tlsOff {
		return nil
	}
	c.ServerName, c.InsecureSkipVerify = host, m != tlsVerifyName
	if m != tlsVerifyCA {
		return c
	}
	c.VerifyConnection = func(state tls.ConnectionState) error {
		options := x509.VerifyOptions{Roots: c.RootCAs, Intermediates: x509.NewCertPool()}
		if options.Roots == nil { // a reloaded DSN has no cacert, and nil would select the system's roots
			options.Roots = x509.NewCertPool()
		}
		for _, certificate := range state.PeerCertificates[1:] { // crypto/tls requires at least one
			options.Intermediates.AddCert(certificate)
		}
		if _, err := state.PeerCertificates[0].Verify(options); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
		}
		return nil
	}
	return c
}
