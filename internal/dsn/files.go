package dsn

import (
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"slices"
	"strings"
)

// fileParameters name certificates and keys, in the form that fold returns.
var fileParameters = strings.Fields(`ca cacert cert key sslca serversslcert sslrootcert sslcert sslkey kubeconfig
	tlscafile tlscertificatefile tlsprivatekeyfile tlscertificatekeyfile sslcertificateauthorityfile sslclientcertificatekeyfile`)

// maxFileSize is several times the size of a system's bundle of root certificates.
const maxFileSize = 1 << 20

// checkFiles rejects a log or a device that is named by mistake. The stores cannot limit the read, because
// their client libraries load these files whole. The store reports any other problem with a file.
func checkFiles(u *url.URL) error {
	for key, paths := range u.Query() {
		if storeOf(u) == "" || !slices.Contains(fileParameters, fold(key)) {
			continue
		}
		for _, path := range paths {
			info, err := os.Stat(path)
			if err == nil && path != os.DevNull && (info.Size() > maxFileSize || info.Mode()&fs.ModeDevice != 0) {
				return fmt.Errorf("%s: %s is a device or larger than 1 MiB; check that it is the right file", key, path)
			}
		}
	}
	return nil
}
