package mysqlstore

import (
	"errors"
	"net/url"
	"testing"

	"github.com/quorumlock/quorum"
)

func TestPastedDSNs(t *testing.T) {
	for text, want := range map[string]struct {
		mode      tlsMode
		cleartext bool
	}{
		"mariadb://app:p%40ss@db/app":                                          {tlsOff, false},
		"app:p@ss@tcp(db:3306)/app?parseTime=true&loc=Local&tls=true":          {tlsVerifyName, true},
		"mysql://app:p%40ss@db/app?ssl-mode=REQUIRED":                          {tlsUnverified, false},
		"mysql://app:p%40ss@db/app?ssl-mode=PREFERRED":                         {tlsPreferred, false},
		"mysql://app:p%40ss@db/app?sslaccept=strict&connection_limit=5":        {tlsVerifyName, true},
		"mysql://app:p%40ss@db/app?serverVersion=8.0&charset=utf8mb4":          {tlsOff, false},
		"mysql2://app:p%40ss@db/app?pool=5&ssl_mode=verify_identity":           {tlsVerifyName, true},
		"mysql+pymysql://app:p%40ss@localhost/app?unix_socket=/run/mysql.sock": {tlsOff, true},
		"jdbc:mysql://db/app?user=app&password=p%40ss&useSSL=false":            {tlsOff, false},
	} {
		u, err := quorum.ParseDSN(text)
		if err == nil {
			u, err = withoutAliases(u)
		}
		if err != nil {
			t.Fatal(err)
		}
		config, err := configOf(t.Context(), u)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if mode, _ := parseParameters(u); mode != want.mode || config.AllowCleartextPasswords != want.cleartext || u.User.String() != "app:p%40ss" || config.DBName != "app" {
			t.Errorf("%s: tls=%s, cleartext %v, login %s, database %s; want %v", text, mode, config.AllowCleartextPasswords, u.User, config.DBName, want)
		}
	}
}

func TestCleartextPluginNeedsAVerifiedServerOrConsent(t *testing.T) {
	for query, want := range map[string]bool{
		"tls=true":                                             true,
		"tls=true&allowCleartextPasswords=false":               false,
		"tls=true&allow_cleartext_passwords=0":                 false,
		"socket=/run/mysql.sock&allowCleartextPasswords=False": false,
		"tls=skip-verify":                                      false,
		"tls=skip-verify&allowCleartextPasswords=true":         true,
		"tls=preferred":                                        false,
		"tls=preferred&allowCleartextPasswords=true":           false,
		"allowCleartextPasswords=true":                         false,
	} {
		config, err := configOf(t.Context(), &url.URL{Scheme: "mysql", Host: "localhost", Path: "/app", RawQuery: query})
		if err != nil {
			t.Fatalf("%s: %v", query, err)
		}
		if config.AllowCleartextPasswords != want {
			t.Errorf("%s: the cleartext plugin is enabled: %v, want %v", query, !want, want)
		}
	}
	for _, query := range []string{"allowCleartextPasswords=never", "allowCleartextPasswords=0&allowCleartextPasswords=1"} {
		_, err := configOf(t.Context(), &url.URL{Scheme: "mysql", Host: "localhost", Path: "/app", RawQuery: query})
		if !errors.Is(err, quorum.ErrInvalidOption) {
			t.Errorf("%s: got %v, want ErrInvalidOption", query, err)
		}
	}
}

func TestTLSParametersOfOtherClients(t *testing.T) {
	const j, maria = "jdbc:mysql://db/app?", "jdbc:mariadb://db/app?"
	for text, want := range map[string]struct {
		mode tlsMode
		ca   string
	}{
		j + "createDatabaseIfNotExist=true&cachePrepStmts=true": {tlsPreferred, ""},
		j + "useSSL=true":                                               {tlsVerifyName, ""}, // stricter than Connector/J
		j + "useSSL=false&requireSSL=true":                              {tlsOff, ""},
		j + "useSSL=true&requireSSL=true&enabledTLSProtocols=TLSv1.2":   {tlsUnverified, ""},
		j + "requireSSL=yes":                                            {tlsUnverified, ""},
		j + "useSSL=true&verifyServerCertificate=false":                 {tlsPreferred, ""},
		j + "verifyServerCertificate=true&useSSL=true&requireSSL=false": {tlsVerifyName, ""},
		j + "verifyServerCertificate=true&cacert=ca":                    {tlsVerifyCA, "ca"},
		j + "useSSL=false&sslMode=REQUIRED":                             {tlsUnverified, ""},
		j + "cacert=ca":                                                 {tlsVerifyName, "ca"},
		j + "tls=false":                                                 {tlsOff, ""},
		j + "socket=/run/a":                                             {tlsOff, ""},
		maria:                                                           {tlsPreferred, ""},
		maria + "useSsl=false&trustServerCertificate=true":              {tlsOff, ""},
		maria + "sslMode=disable":                                       {tlsOff, ""},
		maria + "localSocket=/run/a":                                    {tlsOff, ""},
		maria + "sslMode=trust&enabledSslProtocolSuites=TLSv1.2,TLSv1.3&pool&maxIdleTime=60": {tlsUnverified, ""},
		"mysql+pymysql://db/app?ssl_disabled=False":                                          {tlsPreferred, ""},
		"mysql+pymysql://db/app?ssl_disabled=False&ssl_ca=ca":                                {tlsVerifyName, "ca"},
		"mysql+pymysql://db/app?ssl_disabled=False&ssl_cert=c&ssl_key=k":                     {tlsVerifyName, ""},
		"mysql+pymysql://db/app?ssl_disabled=False&tls=true":                                 {tlsVerifyName, ""},
		maria + "sslMode=verify-full&serverSslCert=ca":                                       {tlsVerifyName, "ca"},
		maria + "useSsl=true&trustServerCertificate=true":                                    {tlsUnverified, ""},
		maria + "useSsl=true&serverSslCert=ca&disableSslHostnameVerification=true":           {tlsVerifyCA, "ca"},
		"mysql2://db/app":                                                                {tlsPreferred, ""},
		"mysql2://db/app?sslca=ca&sslverify=true":                                        {tlsVerifyName, "ca"},
		"mysql2://db/app?sslverify=true":                                                 {tlsVerifyName, ""},
		"mysql+pymysql://db/app?ssl_ca=ca&ssl_cert=c&ssl_key=k":                          {tlsVerifyName, "ca"},
		"mysql+pymysql://db/app?ssl_ca=ca&ssl_cert=c&ssl_key=k&ssl_check_hostname=false": {tlsVerifyCA, "ca"},
		"mysql+pymysql://db/app?ssl_ca=ca&ssl_verify_cert=true&ssl_verify_identity=true": {tlsVerifyName, "ca"},
		"mysql+mysqlconnector://db/app?ssl_disabled=True":                                {tlsOff, ""},
		"mysql://db/app?sslcert=ca&sslaccept=strict":                                     {tlsVerifyName, "ca"},
		"mysql://db/app?sslcert=c&sslkey=k":                                              {tlsVerifyName, ""},
		"app@(db)/app?clientFoundRows=true&rejectReadOnly=true":                          {tlsOff, ""},
	} {
		u, err := quorum.ParseDSN(text)
		if err == nil {
			u, err = withoutAliases(u)
		}
		if err != nil {
			t.Fatal(err)
		}
		if mode, err := parseParameters(u); err != nil || mode != want.mode || u.Query().Get("cacert") != want.ca {
			t.Errorf("%s: tls=%s, cacert=%s, %v; want %v", text, mode, u.Query().Get("cacert"), err, want)
		}
	}
}
