# Each route allows two requests for a key, and refills too slowly for the test to notice.
spring.cloud.gateway.server.webflux.routes:
- id: script
  uri: APP
  predicates: [Path=/script]
  filters:
  - name: RequestRateLimiter
    args:
      redis-rate-limiter.replenishRate: 1
      redis-rate-limiter.burstCapacity: 7200
      redis-rate-limiter.requestedTokens: 3600
- id: typo
  uri: APP
  predicates: [Path=/typo]
  filters:
  - name: RequestRateLimiter
    args: {rate-limiter: "#{@policyLimiter}"}
- id: web
  uri: APP
  predicates: [Path=/policy]
  filters: # spring_test.go inserts the page's filter
  - PreserveHostHeader
