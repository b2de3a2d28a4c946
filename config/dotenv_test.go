package config_test

import (
	"errors"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/config"
)

// withDotenv writes a configuration file and a .env file, and returns the path of the former.
func withDotenv(t *testing.T, settings, dotenv string) string {
	t.Helper()
	path := write(t, "locks.yaml", settings)
	if err := os.WriteFile(filepath.Join(filepath.Dir(path), ".env"), []byte(dotenv), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// prefixFrom returns the prefix that the variable V of a .env file selects.
func prefixFrom(t *testing.T, dotenv string) (string, error) {
	t.Helper()
	s, _, err := config.Read(withDotenv(t, "stores: redis://a?prefix=${V:-}", dotenv), "default", []string{"OUTER=outer"})
	if err != nil {
		return "", err
	}
	stores, err := s.Stores()
	if err != nil {
		return "", err
	}
	return url.QueryUnescape(strings.TrimPrefix(stores[0], "redis://a?prefix="))
}

// shellValue returns the value of V after a shell has read a .env file.
func shellValue(dotenv string) (string, error) {
	shell := exec.Command("sh", "-c", dotenv+"\nprintf %s \"$V\"")
	shell.Env = []string{"OUTER=outer"}
	out, err := shell.Output()
	return string(out), err
}

func TestDotenvHasTheValuesOfAShell(t *testing.T) {
	for dotenv, want := range map[string]string{
		"A=shop\nV=$A":                    "shop",
		"A=h\nV=\"redis://${A}:6379/\"":   "redis://h:6379/",
		"app=a\nApp=b\nA=c\nV=$app${App}": "ab",
		"V=$OUTER-1":                      "outer-1",
		"OUTER=inner\nV=$OUTER":           "inner",
		"V=a\nV=$V:b":                     "a:b",
		"A=1\nV=$A\nA=2":                  "1",
		"A=1\nV={$A}":                     "{1}",
		"A='$OUTER'\nV=$A":                "$OUTER",
		"E=\nV=${E:-a}${U:-b}${OUTER:-c}": "abouter",
		"V='a\n# b\nV=c'":                 "a\n# b\nV=c",
		"V=\"a\nb\" # c":                  "a\nb",
		"set -a\nexport\tV=a\nexport V":   "a",
		"V=a\t# b # c":                    "a",
		"V= # none":                       "",
		"V=#a#b":                          "#a#b",
		"V=\"a #b\" # it's \"c\"":         "a #b",
		`V="a\"b"`:                        `a"b`,
		`V="\\n\\$OUTER\$OUTER"`:          `\n\outer$OUTER`,
		`V='p$a\n"${b}'`:                  `p$a\n"${b}`,
		`V=p\$a$%$`:                       "p$a$%$",
		"V=größeà":                        "größeà",
		"A=$1 \nB=a\\b\nV=a\n\n  # end":   "a",
	} {
		if got, err := prefixFrom(t, dotenv); got != want || err != nil {
			t.Errorf("%q gives %q, %v; want %q", dotenv, got, err, want)
		}
		if got, err := shellValue(dotenv); err == nil && got != want {
			t.Errorf("%q gives %q in a shell; want %q", dotenv, got, want)
		}
	}
}

func TestAmbiguousDotenvIsRejectedWithoutItsContent(t *testing.T) {
	for _, line := range []string{
		"V=a$secret", "V=$secret\nsecret=later", "V=secret$$", "V=secret$1", "V=$(secret)", "V=`secret`", "V=${secret:?}", "V=${U-secret}",
		"V=${U:-${OUTER}secret}", "V=${secret", "V=~/secret", "V=${U:-~/secret}", `V=secret\a`, `V="secret\n"`, `V="secret\""`, `V="secret\\"`,
		`V='secret\'`, `V='it'\''secret'`, `V="a"secret`, `V=a"secret"`, `V="secret`, "V=secret;", "export A=secret V=b", "A=secret;V=b",
		`export A="secret" V="b"`,
		"V=secret\x00OUTER", "A=$secret\nV=$A", "source secret", "declare -x V=secret", "V+=secret", "V: secret", "V=secr\xe9t",
	} {
		_, err := prefixFrom(t, "FIRST='a\nb'\n"+line)
		if !errors.Is(err, quorum.ErrInvalidOption) || !strings.Contains(err.Error(), ".env, line 3: ") || strings.Contains(err.Error(), "secr") {
			t.Errorf("%q: got %v, want an error that names the line but not its content", line, err)
		}
	}
}

func TestUnclosedQuoteDoesNotHideLaterVariables(t *testing.T) {
	if got, err := prefixFrom(t, "A=\"open\nV=\"a\"\n"); got != "a" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}
