# store-dies.png is the page that `quorum sim explain --file docs/store-dies.yaml` writes, 1,280 by 537 pixels at a scale of
# 1.5, with this style added: header p, .bar, .notes { display: none }
title: The lock stays available when one of three stores fails
text: |
  app-1 holds the lock when redis-b fails. The other two stores are still a majority, so app-1 renews and releases the
  lock as usual. app-2 later acquires it with a higher token.
stores: [redis-a, redis-b, redis-c]
order: all-at-once
clients: [app-1, app-2]
ttl: 6s
duration: 5s
network: {latency: 40ms}
faults:
  - {kind: crash, at: 1500ms, for: 9s, stores: [redis-b]}
script: |
  200ms  app-1 acquire report
  3s     app-1 release report
  3500ms app-2 acquire report
