// Package proxies tests the configurations in docs/proxies.md with the real nginx, Caddy, Traefik and HAProxy, in
// front of a real cluster that requires TLS and tokens. It changes their addresses and paths, and adds
// what real sites have, such as rewrites and retries. It also runs the load balancer in docs/redis.md, Envoy as in
// docs/envoy.md, and Spring Cloud Gateway as in docs/spring.md.
package proxies
