# routes.yaml
http:
  routers:
    app: {entryPoints: [web], rule: "PathPrefix(`/`)", middlewares: [limit, rlstore-http], service: app}
    websockets:
      entryPoints: [web]
      rule: "PathPrefix(`/`) && HeaderRegexp(`Upgrade`, `(?i)^websocket$`)"
      middlewares: [limit, rlstore-websocket]
      service: app
    preflights:
      entryPoints: [web]
      rule: "Method(`OPTIONS`) && HeaderRegexp(`Access-Control-Request-Method`, `.`)"
      middlewares: [rlstore-preflight]
      service: noop@internal
  middlewares:
    limit:
      forwardAuth:
        address: http://127.0.0.1:8090/v1/check/web
        authRequestHeaders: [X-Api-Key, Origin]
        trustForwardHeader: false
        maxResponseBodySize: 4096
  services:
    app: {loadBalancer: {servers: [{url: "http://127.0.0.1:3000"}]}}
