package scenario

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/sim"
)

// names specifies clients, stores or keys, either as a count or as a list of names.
type names struct {
	n    int
	list []string // nil if there is only a number
}

func (a *names) UnmarshalYAML(value *yaml.Node) error {
	if value.Kind == yaml.SequenceNode {
		err := value.Decode(&a.list)
		a.n = len(a.list)
		return err
	}
	if value.Decode(&a.n) != nil {
		return errors.New("expected a number or a list of names")
	}
	return nil
}

// check validates and returns the count, which defaults to ifZero.
func (a *names) check(ifZero, limit int) (int, error) {
	n := cmp.Or(a.n, ifZero)
	if n < 1 || n > limit {
		return 0, fmt.Errorf("%d is not between 1 and %d", n, limit)
	}
	for i, name := range a.list {
		if len(strings.Fields(name)) != 1 || strings.Contains(name, "#") {
			return 0, fmt.Errorf("%q is not a single word", name)
		}
		if slices.Contains(a.list[:i], name) {
			return 0, fmt.Errorf("%s is listed twice", name)
		}
	}
	return n, nil
}

// find returns the index of a name. Without a list, the names are standard(0) to standard(n-1).
func (a *names) find(name string, n int, standard func(int) string) (int, error) {
	if a.list != nil {
		if i := slices.Index(a.list, name); i >= 0 {
			return i, nil
		}
		return 0, fmt.Errorf("%q is not one of %s", name, strings.Join(a.list, ", "))
	}
	for i := range n {
		if standard(i) == name {
			return i, nil
		}
	}
	return 0, fmt.Errorf("%q is not in the range %s to %s", name, standard(0), standard(n-1))
}

func (f *File) client(c *sim.Config, name string) (int, error) {
	return f.Clients.find(name, c.Clients, strconv.Itoa)
}

func (f *File) store(c *sim.Config, name string) (int, error) {
	return f.Stores.find(name, c.Stores, sim.StoreName)
}

func keyName(i int) string { return "k" + strconv.Itoa(i) }

// key returns the index of a key in the script. If the file declares no keys, they are k0 and
// those that the script acquires.
func (f *File) key(c *sim.Config, name string, acquires bool) (int, error) {
	if f.Keys.n > 0 {
		return f.Keys.find(name, c.Keys, keyName)
	}
	i := slices.Index(f.Keys.list, name)
	if i < 0 && (acquires || name == "k0") {
		i = len(f.Keys.list)
		f.Keys.list = append(f.Keys.list, name)
		c.Keys = len(f.Keys.list)
	}
	if i < 0 {
		return 0, fmt.Errorf("%q is not acquired by an earlier line", name)
	}
	return i, nil
}

// counts sets the numbers of stores, clients and keys.
func (f *File) counts(c *sim.Config) (err error) {
	for _, part := range []struct {
		field  string
		names  *names
		n      *int
		ifZero int
		most   int
	}{{"stores", &f.Stores, &c.Stores, 5, core.MaxMembers}, {"clients", &f.Clients, &c.Clients, 2, 1000}, {"keys", &f.Keys, &c.Keys, 1, 1000}} {
		if *part.n, err = part.names.check(part.ifZero, part.most); err != nil {
			return fmt.Errorf("%s: %w", part.field, err)
		}
	}
	return nil
}

// NameTrace gives a trace the scenario's names for clients, stores and keys.
func (f *File) NameTrace(t *sim.Trace) {
	t.Names = f.Clients.list
	t.Stores = f.Stores.list
	t.Keys = f.Keys.list
}

// applyNames applies the scenario's names to a report.
func (f *File) applyNames(r *sim.Report) {
	if r.Trace != nil {
		f.NameTrace(r.Trace)
	}
	var replace []string
	for _, part := range []struct {
		names  *names
		format string
	}{{&f.Clients, "client %d"}, {&f.Keys, "hold k%d"}} {
		for i, name := range slices.Backward(part.names.list) { // client 10 before client 1
			if part.names == &f.Keys {
				name = "hold " + name
			}
			replace = append(replace, fmt.Sprintf(part.format, i), name)
		}
	}
	for i := range r.Violations {
		r.Violations[i].Text = strings.NewReplacer(replace...).Replace(r.Violations[i].Text)
	}
}
