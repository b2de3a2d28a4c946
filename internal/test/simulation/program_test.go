package simulation

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/config"
)

// program is the way in which a client creates, reconfigures and closes its Locker. Its methods
// must not be called concurrently. If from and to are equal, no change is configured.
type program interface {
	start(ctx context.Context, from, to storeSet) (*quorum.Locker, error)
	reconfigure(ctx context.Context, from, to storeSet) error
	// close closes everything that the program has opened.
	close(ctx context.Context)
}

// codeProgram builds its Lockers in code.
type codeProgram struct {
	process *process
	locker  *quorum.Locker
	opened  []*quorum.Locker
}

func (p *codeProgram) open(set storeSet) *quorum.Locker {
	l := p.process.newLocker(set)
	p.opened = append(p.opened, l)
	return l
}

func (p *codeProgram) start(ctx context.Context, from, to storeSet) (*quorum.Locker, error) {
	if p.locker = p.open(from); from == to {
		return p.locker, nil
	}
	result, err := p.follow(ctx, to)
	if err != nil {
		return nil, err
	}
	p.locker = pick(p.process.random, p.locker, result) // both follow the change
	return p.locker, nil
}

func (p *codeProgram) reconfigure(ctx context.Context, _, to storeSet) error {
	_, err := p.follow(ctx, to)
	return err
}

func (p *codeProgram) follow(ctx context.Context, to storeSet) (*quorum.Locker, error) {
	result, err := quorum.DuringChange(ctx, p.locker, p.open(to))
	if err == nil {
		p.opened = append(p.opened, result)
	}
	return result, err
}

func (p *codeProgram) close(ctx context.Context) {
	for _, l := range p.opened {
		_ = l.Close(ctx) // the client has judged the result of closing the Locker that it uses
	}
}

// configProgram uses package config. Its settings are environment variables, so that a run needs
// no files. Its Lockers use the true time, because settings cannot select a clock.
type configProgram struct {
	process *process
	set     *config.Set
}

// fitsConfig reports whether settings can describe every set of the scenario.
func (sc *scenario) fitsConfig() bool {
	return !slices.ContainsFunc(sc.sets(), func(set storeSet) bool { return set.layout == weighted || set.layout == nested })
}

func (p *configProgram) start(ctx context.Context, from, to storeSet) (_ *quorum.Locker, err error) {
	opener := quorum.Opener{Schemes: []string{"sim"}, Open: func(_ context.Context, dsn *url.URL) (quorum.Store, error) {
		return p.process.connect(must(strconv.Atoi(dsn.Host[1:]))), nil
	}}
	if p.set, err = config.Load(ctx, "", p.environment(from, to), opener); err != nil {
		return nil, err
	}
	return must(p.set.Resource(config.Default)).Locker, nil
}

func (p *configProgram) reconfigure(_ context.Context, from, to storeSet) error {
	return p.set.Reload(p.environment(from, to))
}

func (p *configProgram) close(ctx context.Context) {
	if p.set != nil {
		_ = p.set.Close(ctx) // the client has judged the result of closing the Locker that it uses
	}
}

func (p *configProgram) environment(from, to storeSet) []string {
	env := append(from.variables("QUORUM_"), "QUORUM_LABEL="+p.process.name, fmt.Sprint("QUORUM_TTL=", min(p.process.ttl, from.maxTTL, to.maxTTL)))
	if from != to {
		env = append(env, to.variables("QUORUM_NEW_")...)
	}
	return env
}

// variables returns the settings that describe the set.
func (s storeSet) variables(prefix string) []string {
	var dsns []string
	for i, id := range s.stores.ids() {
		dsn := fmt.Sprintf("sim://%s?name=%[1]s", storeName(id))
		if s.layout == zones {
			dsn += "&domain=" + zoneName(i)
		}
		dsns = append(dsns, dsn)
	}
	strategy := string(s.layout)
	if s.layout == allButOne {
		strategy = fmt.Sprint("at least ", len(dsns)-1)
	}
	return []string{prefix + "STORES=" + strings.Join(dsns, " "), prefix + "STRATEGY=" + strategy, prefix + "MAX_TTL=" + s.maxTTL.String()}
}
