# The limits of the notes service. docs/limit-an-application.md explains them.

# Every request, by address.
name: notes/site
limits: [{algorithm: sliding_window, rate: 300, per: 5m}]
headers: [x-ratelimit-unix]
on_unavailable: open
remember_denials: 1s # a flooding address causes no writes, but may be denied for a second longer
---
name: notes/signup
limits: [{algorithm: sliding_window, rate: 3, per: 1h}]
---
# Every attempt, by address.
name: notes/login-address
limits: [{algorithm: sliding_window, rate: 20, per: 1h}]
---
# Wrong passwords, by account.
name: notes/login-account
limits: [{algorithm: sliding_window, rate: 5, per: 15m}]
---
name: notes/search-free
limits: [{algorithm: sliding_window, rate: 3, per: 1h}]
on_unavailable: open
---
name: notes/search-pro
limits: [{algorithm: sliding_window, rate: 100, per: 1h}]
on_unavailable: open
---
name: notes/writes
limits:
  - {name: burst, rate: 6, per: 1h, burst: 4}
  - {name: day, algorithm: sliding_window, rate: 50, per: 24h}
---
name: notes/uploads
limits: [{algorithm: sliding_window, rate: 10, per: 1h, unit: KiB}]
---
name: notes/exports
limits:
  - {name: running, algorithm: concurrency, max: 1}
  - {name: day, algorithm: sliding_window, rate: 3, per: 24h}
---
# What customers pay for.
name: notes/quota
limits: [{name: month, algorithm: fixed_window, rate: 1000, per: month, keep: 12}]
on_unavailable: open
