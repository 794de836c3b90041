# The organization pays: first with its plan's allowance, and then with credits.
name: org
limits:
  - {name: month, algorithm: fixed_window, rate: 1000, per: month, keep: 12, credits: true, warn_at: [80%, 100%]}
  - {name: running, algorithm: concurrency, max: 5, headroom: 20%} # batch jobs leave a fifth free
plans:
  free: []
  starter: [{name: month, rate: 10000}]
  pro: [{name: month, rate: 100000}, {name: running, max: 20}]
  scale: [{name: month, rate: 1000000}, {name: running, max: 100}]
  metered: [{name: month, rate: 10000, overage: true}] # never denies; the excess is billed
---
name: team
limits:
  - {name: month, algorithm: fixed_window, rate: 80000, per: month, keep: 12}
---
name: user
limits:
  - {name: month, algorithm: fixed_window, rate: 50000, per: month, keep: 12}
---
# Runs one sync per organization at a time, across all servers.
name: billing-sync
limits:
  - {algorithm: concurrency, max: 1}
