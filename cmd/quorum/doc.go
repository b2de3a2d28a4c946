// Command quorum runs a program while holding a named lock, inspects locks, and simulates failures.
// A lock is kept in one store or in a quorum of independent stores. Run quorum --help for the
// subcommands. This documentation describes the scenarios of quorum sim.
//
// # Scenario files
//
// A scenario file is one YAML document that describes a deployment, the faults to inject and the
// actions of the clients:
//
//	title: The holder is cut off while a store restarts
//	stores: 3                 # a, b, c; or a list of names
//	strategy: majority        # or unanimous
//	order: quorum-at-once     # or first-then-rest, all-at-once, in-order
//	ttl: 5s                   # also: call-limit, renew-every
//	max-ttl: 10s
//	drift: 1%
//	clients: [east, west]     # or a number of clients
//	duration: 30s             # the faults then stop, and every waiter must succeed
//	network: {latency: 5ms, jitter: 20ms, loss: 0.5%}
//	faults:
//	  - {kind: restart, at: 3s, for: 500ms, stores: [b]}
//	  - {kind: partition, at: 4s, for: 8s, clients: [east], stores: [a, c]}
//	script: |
//	  # time client action
//	  0s  east acquire report
//	  2s  east write   report
//	  4s  west acquire report wait=20s
//	  20s west write   report
//	  22s west release report
//
// The first two commands below run the file and draw it. The third sizes a deployment with its stores,
// TTL, network and hold time.
//
//	quorum sim --file scenario.yaml --seeds 200
//	quorum sim explain --file scenario.yaml -o scenario.html
//	quorum sim size --file scenario.yaml
//
// In network, latency is the one-way delay of every message, and jitter is the maximum random
// addition. The fields loss, doubled and late are the percentages of messages that are dropped,
// duplicated and delayed by late-by.
//
// A scenario can also have these fields:
//
//   - seed selects the run that quorum sim explain draws, unless you pass --seed. Without either, a
//     workload uses seed 1, and a script has no random variation.
//   - text describes the scenario, and link is the URL of its source.
//   - breaks names the check that is expected to fail, such as exclusion.
//
// Spellings from the configuration file, such as max_ttl and "quorum at once", also work. A scenario
// cannot enable wait queues, so its waiters retry instead of being served in order.
//
// A file can have 30,000 YAML nodes, and its aliases can expand to 100,000 bytes. A page holds at
// most 100,000 events and a trace 2 million, counted from the start of the run.
//
// # Client actions
//
// Each line of script has a time, a client and an action. An action waits for the client's previous
// one. D and TTL are durations.
//
//	acquire KEY [wait=D] [ttl=D] [maxhold=D] [try] [shared] [norenew] [failonoutage]
//	extend KEY TTL
//	write KEY [anyway]
//	cancel KEY
//	release KEY
//
// The action write writes to the protected resource if the client still holds the lock, or
// regardless with anyway. The action cancel aborts a waiting acquisition.
//
// For random actions, set workload instead of script, and keys to the number of locks. Each client
// then repeatedly acquires a lock, writes and releases it. A workload has these fields:
//
//   - think, hold and wait are the maximum times between locks, of holding one and of waiting for one.
//   - write is the average time between a holder's check of its lease and its write, during which a
//     pause can make the write stale.
//   - shared, try and cancel are the percentages of acquisitions that request a read lock, make one
//     attempt or are canceled.
//   - extend and leak are the percentages of locks that are extended explicitly, or neither renewed
//     nor released.
//
// # Faults
//
// A fault applies to the clients and stores that it lists. In a network fault, an omitted list
// means all. The field by sets the size of the faults that show an example of it. For random
// faults, set "swarm: true" and omit faults.
//
//	partition           drops messages in both directions
//	partition-requests  drops only the requests
//	partition-answers   drops only the responses
//	clog                holds messages until the fault ends; without stores, also holds writes to the resource
//	isolate             separates the listed clients and stores from all others
//	lossy               drops and duplicates some messages (by: 20%)
//	echo                delivers requests again later (by: 2s)
//	slow                delays a store's responses (by: 300ms)
//	hang                makes a store hang
//	full                makes a store fail every request
//	deny                makes a store grant no votes
//	crash               restarts a durable store
//	restart             restarts a store that keeps its data but cannot verify that, so it is quarantined
//	forget              wipes a store, with downtime
//	flush               wipes a store, without downtime
//	roll-back           reverts a store to an earlier state (by: 1s)
//	clock-step          moves a store's clock (by: -10m)
//	clock-rate          changes the rate of a store's clock (by: 5%)
//	clock-freeze        stops a store's clock
//	pause               pauses a client
//	kill                kills a client
//	drift               changes the rate of a client's clock (by: -2%)
//
// The following faults break the safety assumptions, as do those that move a store's clock forward
// or make clock rates differ by more than the scenario's drift. Expect violations with them,
// although not with every seed. Randomized runs inject twins only if all stores are interchangeable.
//
//	clock-leap          moves a store's clock forward and back between requests (by: 12m)
//	doze                suspends a client and stops its clock, so it does not notice that time has passed
//	twins               points several addresses at one server
//	split               points one address at two servers
//	drop                deletes the votes of the key k0
//	evict               deletes all data of the key k0
//
// # Injected bugs
//
// The field mistake disables rules of the protocol to show why they are needed:
//
//	plain-maximum        the client uses the highest token without confirming it with a quorum
//	one-owner            the stores cannot distinguish the attempts of one acquisition
//	unknown-is-no        a rollback skips the stores that did not respond
//	callers-context      canceling the caller's context also stops the rollback
//	validity-from-reply  a lease's validity is measured from the response instead of the request
//	no-drift             the client makes no allowance for clock drift
//	late-grant-kept      the client counts a late vote whose token is above the lease's token
//	forgets-unseen       a store that has lost all its data skips the quarantine
//	no-tombstones        the stores execute requests that arrive after a release
//	no-repairs           renewals do not add missing votes
//	redlock              clients and stores follow plain Redlock, without tokens or quarantine
//
// # Published failures
//
// These built-in scenarios reproduce well-known lock failures. To draw one with quorum and with
// plain Redlock, run quorum sim explain NAME --against redlock.
//
//   - client-pause: A holder pauses before it writes.
//     https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html
//   - delayed-write: The network delays a write.
//     https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html
//   - kleppmann-clock-jump: A store's clock jumps forward.
//     https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html
//   - antirez-old-grants: A client pauses while it acquires.
//     http://antirez.com/news/101
//   - node-restarts-empty: A store restarts empty, without the fsync or delay that Redlock prescribes.
//     https://redis.io/docs/latest/develop/clients/patterns/distributed-locks/
//   - sentinel-failover: The only store fails over to a lagging replica.
//     https://redis.io/docs/latest/develop/clients/patterns/distributed-locks/
//   - jepsen-etcd: Pauses outlast two-second leases.
//     https://jepsen.io/analyses/etcd-3.4.3
//
// In the outcomes below, "two holders" means that two clients have valid leases at the same time. A
// stale write is one that the protected resource accepts after a write of a later holder. Redlock
// has no tokens, so only quorum can be combined with fencing.
//
//	Scenario              Redlock                                      quorum                    quorum with fencing
//	client-pause          Stale write                                  Stale write               Safe
//	delayed-write         Stale write                                  Stale write               Safe
//	kleppmann-clock-jump  Two holders, stale write                     Two holders, stale write  Two holders
//	antirez-old-grants    Safe                                         Safe                      Safe
//	node-restarts-empty   Two holders                                  Safe                      Safe
//	sentinel-failover     Single Redis lock: Two holders, stale write  Safe                      Safe
//	jepsen-etcd           Single Redis lock: Stale write               Stale write               Safe
//
// Redlock was designed to avoid the failover race of a single Redis lock. quorum survives the
// restart and the failover because it quarantines the store. With a single store, no lock is
// granted during that time.
package main
