title: A Redis Sentinel failover loses the lock
text: |
  Client 0 acquires the lock on a Redis primary for four seconds and does not renew it. The primary fails before it has
  replicated the lock. The promoted replica, drawn here as store a after a rollback, knows nothing of the lock. With a
  single Redis lock, client 1 acquires the lock immediately, and client 0 later overwrites its work. This is not a
  failure of Redlock, which uses several independent primaries to avoid this race.

  quorum notices that the server has changed and quarantines it until every earlier lease has expired, so client 1 waits
  and writes last. Its token jumps above any token that the store may have lost. The cost is that nobody can acquire a
  lock during the quarantine.
link: https://redis.io/docs/latest/develop/clients/patterns/distributed-locks/
stores: 1
ttl: 4s
max-ttl: 4s
duration: 9s
network: {latency: 50ms}
faults:
  - {kind: roll-back, at: 1200ms, for: 300ms, stores: [a], by: 1s}
script: |
  500ms  0 acquire k0 norenew
  900ms  0 write   k0
  2s     1 acquire k0 wait=6s
  2800ms 1 write   k0
  3500ms 0 write   k0
