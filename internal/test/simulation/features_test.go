package simulation

import (
	"maps"
	"slices"
)

// feature is an optional part of a scenario.
type feature string

// Workloads.
const (
	workAcquire   feature = "acquire"
	workTry       feature = "try"
	workDo        feature = "do"
	workAll       feature = "acquire-all"
	workForce     feature = "force"
	workSlots     feature = "slots"
	workElect     feature = "elect"
	workWatch     feature = "watch"
	workOnce      feature = "once"
	workValues    feature = "values"
	workQuery     feature = "query"
	workConfigure feature = "configure"
	workFlight    feature = "singleflight"
	workPartition feature = "partition-group" // every client is a member, besides its other workloads

	// The strict mode runs these itself.
	workContest feature = "contest"
	workWitness feature = "witness" // holds a lock throughout a fault
)

// Kinds of network faults. A link applies them to each request.
const (
	netRefuse    feature = "refuse"    // the request is not sent
	netHang      feature = "hang"      // the request is lost
	netDrop      feature = "drop"      // the response is lost
	netReset     feature = "reset"     // the request is applied, and the call fails immediately
	netSlow      feature = "slow"      // the request and the response are delayed
	netLate      feature = "late"      // the call times out, and the request is applied regardless
	netDuplicate feature = "duplicate" // the request is applied twice
)

// Scopes of faults.
const (
	faultLink      feature = "link"      // one process and one store
	faultStore     feature = "store"     // all processes and one store
	faultPartition feature = "partition" // one process and most stores
	faultOutage    feature = "outage"    // all processes and most stores
	faultPause     feature = "pause"     // one process stops running
	faultDataLoss  feature = "data-loss" // one store loses its data while no other is recovering
	faultMassLoss  feature = "mass-loss" // any stores lose their data simultaneously
)

// Variations of the clients and their environment.
const (
	useShared        feature = "shared"
	useConvert       feature = "promote-demote"
	useExtend        feature = "extend"
	useNoRenew       feature = "no-renew"
	useHeartbeat     feature = "heartbeat"
	useMinHold       feature = "min-hold"
	useMaxHold       feature = "max-hold"
	useHandover      feature = "handover"
	useCancel        feature = "cancel"
	useOptions       feature = "options"
	usePreferred     feature = "preferred"
	useAgain         feature = "again"
	useOtherCount    feature = "other-slot-count"
	useSlowStop      feature = "slow-stop"     // functions take a while to return after cancellation
	useOverrun       feature = "overrun"       // jobs continue after their leases have ended, until another call has taken over
	useFailingScans  feature = "failing-scans" // the stores cannot scan their counters, some of which are ahead of the clock
	useClose         feature = "close"
	useCrash         feature = "crash"
	useConfig        feature = "config" // clients use package config
	useObserver      feature = "observer"
	useAsync         feature = "async"
	useLatency       feature = "latency"
	useDrift         feature = "drift"
	useCosts         feature = "costs" // the stores differ in Limits.Cost
	useMargin        feature = "margin"
	useLinger        feature = "linger" // the memory stores delay the next waiter's request until its turn
	useNested        feature = "nested"
	useStrategies    feature = "strategies"
	useMixedTTLs     feature = "mixed-ttls"      // the processes of a contest differ in their TTLs; only strict scenarios draw it
	usePollers       feature = "pollers"         // processes poll the lock of a witness; only strict scenarios draw it
	useThrottling    feature = "throttling"      // a key-value store that refuses requests reports that it throttles them
	useFaultAfterJob feature = "fault-after-job" // a fault or cancellation coincides with the end of a function
)

// Variations of the writes of lock values.
const (
	writeMinority feature = "minority-writes" // a process loses all stores but one during a write
	writeRacing   feature = "racing-writes"   // a store executes two writes of a value simultaneously
)

// Membership changes and their variations.
const (
	changeSets         feature = "change"
	changeInSteps      feature = "steps"
	changeDisjoint     feature = "disjoint"
	changeMaxTTL       feature = "max-ttl"
	changeReverse      feature = "reverse"
	changeAbandon      feature = "abandon"
	changeNewServers   feature = "new-servers" // added stores start in quarantine
	changeRetire       feature = "retire"      // removed stores are shut down
	changeTwoOperators feature = "two-operators"
	changeSlowOperator feature = "slow-operator"
	changeInterrupt    feature = "interrupt"
	changeVeryLate     feature = "very-late" // an operator's requests may arrive in a later change
	changeEarlyConfig  feature = "early-config"
	changeLateConfig   feature = "late-config"
	changeWrongConfig  feature = "wrong-config"
	changeStraggler    feature = "straggler"    // a client misses the change, and then reaches only some stores
	changeWakesClients feature = "act-at-stage" // calls and faults coincide with stage transitions
)

var (
	workloadFeatures = []feature{
		workAcquire, workTry, workDo, workAll, workForce, workSlots, workElect, workWatch, workOnce, workValues, workQuery, workConfigure,
		workFlight,
	}
	networkFeatures = []feature{netRefuse, netHang, netDrop, netReset, netSlow, netLate, netDuplicate}
	scopeFeatures   = []feature{faultLink, faultStore, faultPartition, faultOutage, faultPause, faultDataLoss, faultMassLoss}
	clientFeatures  = []feature{
		useShared, useConvert, useExtend, useNoRenew, useHeartbeat, useMinHold, useMaxHold, useHandover, useCancel, useOptions,
		usePreferred, useAgain, useOtherCount, useSlowStop, useClose, useCrash, useConfig, useObserver, useAsync, useLatency, useDrift,
		useCosts, useNested, useStrategies, useFaultAfterJob, useOverrun, useFailingScans,
	}
	changeFeatures = []feature{
		changeInSteps, changeDisjoint, changeMaxTTL, changeReverse, changeAbandon, changeNewServers, changeRetire, changeTwoOperators,
		changeSlowOperator, changeInterrupt, changeVeryLate, changeEarlyConfig, changeLateConfig, changeWrongConfig, changeWakesClients,
	}
)

// features holds the enabled features of a run.
type features map[feature]bool

// drawFeatures returns a random subset of all features that includes a workload.
func drawFeatures(r *random, strict bool) features {
	on := features{pick(r, workloadFeatures...): true}
	groups := [][]feature{workloadFeatures, networkFeatures, scopeFeatures, clientFeatures}
	if !r.oneIn(3) {
		on[changeSets], groups = true, append(groups, changeFeatures)
	}
	for _, group := range groups {
		percent := pick(r, 15, 30, 50)
		for _, f := range group {
			if r.intN(100) < percent {
				on[f] = true
			}
		}
	}
	if r.oneIn(24) { // the members are always busy, which makes a run expensive
		on[workPartition] = true
	}
	if !newRandom(^r.state.Load()).oneIn(4) { // a separate stream leaves the rest of the scenario as it is
		on[useLinger] = true
	}
	if newRandom(r.state.Load() + 1).oneIn(3) { // likewise
		on[useMargin] = true
	}
	extra := newRandom(r.state.Load() + 2) // likewise
	if strict {
		on.makeStrict(r)
		on.maybe(extra, usePollers, 3)
	} else {
		on.maybe(extra, useThrottling, 3)
		on.maybe(extra, changeStraggler, 4)
		on.drawWrites(newRandom(r.state.Load())) // a separate stream leaves the rest of the scenario as it is
	}
	return on
}

// maybe enables f in one of n calls.
func (on features) maybe(r *random, f feature, n int) {
	if r.oneIn(n) {
		on[f] = true
	}
}

// among returns the enabled features of a group.
func (on features) among(group []feature) []feature {
	return slices.DeleteFunc(slices.Clone(group), func(f feature) bool { return !on[f] })
}

// sometimes reports true in one of n calls if f is enabled.
func (on features) sometimes(r *random, f feature, n int) bool { return r.oneIn(n) && on[f] }

func (on features) sorted() []feature { return slices.Sorted(maps.Keys(on)) }
