// Package proxies tests the files in deploy/proxies and the instructions in docs/proxies.md with the real nginx, Caddy,
// Traefik and HAProxy, in front of a real cluster that requires TLS and tokens. It adds what real sites have, such as
// rewrites and retries, and runs the table of abusive visitors. It also runs the load balancer in docs/redis.md, Envoy
// as in docs/envoy.md, Spring Cloud Gateway as in docs/spring.md, and the firewall rule in docs/runbooks.md.
package proxies
