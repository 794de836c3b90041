# The limits of the routes that the test adds to examples/application.

# No turn arrives during the test, but 300 takes get theirs within the maximum wait.
name: rare-turns
limits: [{rate: 1, per: 4m, burst: 3}]
---
name: frequent-turns
limits: [{rate: 50, per: 1s, burst: 3}]
---
# Denies requests that outrun their turns. Its burst lets them bunch up for three seconds on a busy machine.
name: referee
limits: [{rate: 50, per: 1s, burst: 150}]
