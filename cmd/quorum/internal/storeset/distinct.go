package storeset

import (
	"cmp"
	"slices"
	"strings"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
)

// CheckDistinct returns an error if two stores have the same name or address. Unlike [Open], it
// creates no files and no clients.
func (s *Set) CheckDistinct() error {
	var names, addresses []string
	for i, dsn := range s.DSNs {
		u, err := quorum.ParseDSN(dsn)
		if err != nil {
			return err
		}
		address := u.Scheme + "://" + u.Host + strings.TrimRight(u.Path, "/")
		for _, o := range allOpeners() {
			if o.Name != nil && slices.Contains(o.Schemes, u.Scheme) {
				address = o.Name(u)
			}
		}
		name := cmp.Or(u.Query().Get("name"), address)
		if other := slices.Index(addresses, address); other >= 0 {
			return exit.Usagef("%s: stores %d and %d are both %s; remove the duplicate or specify a different server", s.From, other+1, i+1, quorum.MaskDSN(address))
		}
		if other := slices.Index(names, name); other >= 0 {
			return exit.Usagef("%s: stores %d and %d are both named %q; give each store a different ?name=", s.From, other+1, i+1, name)
		}
		names, addresses = append(names, name), append(addresses, address)
	}
	return nil
}
