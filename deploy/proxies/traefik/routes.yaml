# routes.yaml
http:
  routers:
    app: {entryPoints: [web], rule: "PathPrefix(`/`)", middlewares: [limit]}
    app-http: {parentRefs: [app], rule: "PathPrefix(`/`)", middlewares: [rlstore-http], service: app}
    app-websockets:
      parentRefs: [app]
      rule: "HeaderRegexp(`Upgrade`, `(?i)^websocket$`)"
      middlewares: [rlstore-websocket]
      service: app
  middlewares:
    limit:
      forwardAuth:
        address: http://127.0.0.1:8090/v1/check/site,web
        authRequestHeaders: [X-Api-Key]
        trustForwardHeader: false
        maxResponseBodySize: 4096
  services:
    app: {loadBalancer: {servers: [{url: "http://127.0.0.1:3000"}]}}
