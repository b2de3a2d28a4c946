package scenario

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"
)

// SizingFlags returns the settings of the file as values for the flags of quorum sim size, and
// the fields that affect a simulation but have no such flag.
func (f *File) SizingFlags() (flags map[string]string, ignored []string) {
	flags = map[string]string{"strategy": f.Strategy, "order": f.Order}
	maps.DeleteFunc(flags, func(_, value string) bool { return value == "" })
	if f.Stores.n > 0 {
		flags["stores"] = strconv.Itoa(f.Stores.n)
	}
	var work workload
	if f.Workload != nil {
		work = *f.Workload
	}
	for name, d := range map[string]duration{"ttl": f.TTL, "call-limit": f.CallLimit, "renew-every": f.Renew, "hold": work.Hold} {
		if d != 0 {
			flags[name] = time.Duration(d).String()
		}
	}
	if f.Network != (network{}) {
		noise := f.Network.noise()
		flags["latency"], flags["jitter"] = noise.Base.String(), noise.Spread.String()
		flags["loss"] = fmt.Sprintf("%g%%", float64(noise.Loss)/10_000)
	}
	for name, set := range map[string]bool{
		"faults": len(f.Faults) > 0, "swarm": f.Swarm, "script": f.Script != "", "mistake": len(f.Mistake) > 0,
		"max-ttl": f.MaxTTL != 0, "drift": f.Drift != "", "clients": f.Clients.n > 0, "keys": f.Keys.n > 0,
		"network.doubled": f.Network.Doubled != 0, "network.late": f.Network.Late != 0, "workload (except hold)": work != workload{Hold: work.Hold},
	} {
		if set {
			ignored = append(ignored, name)
		}
	}
	slices.Sort(ignored)
	return flags, ignored
}
