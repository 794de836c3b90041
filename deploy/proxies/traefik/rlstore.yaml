# Carries the checks from the entry point "rlstore" to the nodes, and defines middlewares for your routers.
# Traefik's file provider expands this template with the variables in its environment.
# {{ $origin := env "RLSTORE_CORS_ORIGIN" | default "*" }}
# {{ $pending := env "RLSTORE_MAX_PENDING" | default "1000" }}
http:
  routers:
    # Don't add the retry middleware. It can turn a node's early rejection into a 200.
    rlstore:
      entryPoints: [rlstore]
      rule: "PathPrefix(`/v1/check/`)"
      priority: 2000000000 # or a router without entryPoints could answer the check with the application's 200
      middlewares: [rlstore-in-flight, rlstore-token]
      service: rlstore

  middlewares:
    rlstore-in-flight: {inFlightReq: {amount: {{ $pending }}}}
    rlstore-token:
      headers:
        customRequestHeaders: {X-Rlstore-Token: '{{ env "RLSTORE_TOKEN" }}'}
        # Applies only if your forwardAuth sends the Origin header.
        accessControlAllowOriginListRegex: ['^{{ regexQuoteMeta $origin | replace "\\*" ".+" }}$']
        accessControlExposeHeaders:
          [RateLimit, RateLimit-Policy, Retry-After, X-RateLimit-Limit, X-RateLimit-Remaining, X-RateLimit-Reset]
    # Answers preflights, on the routers that list it.
    rlstore-preflight:
      headers:
        accessControlAllowOriginList: ["{{ $origin }}"]
        accessControlAllowMethods: ["*"]
        accessControlAllowHeaders: ["*", Authorization]

    # Upgrades other than WebSockets, such as h2c, would carry any number of requests for one token.
    rlstore-http: {chain: {middlewares: [rlstore-checked-headers, rlstore-no-upgrade]}}
    rlstore-websocket: {chain: {middlewares: [rlstore-checked-headers, rlstore-websocket-upgrade]}}
    rlstore-no-upgrade: {headers: {customRequestHeaders: {Upgrade: ""}}}
    rlstore-websocket-upgrade: {headers: {customRequestHeaders: {Upgrade: websocket}}}

    # The application gets only the key and the address that were checked. CGI-style servers and PHP read X_Api_Key
    # and X.Api.Key as X-Api-Key.
    rlstore-checked-headers:
      headers:
        customRequestHeaders:
          Forwarded: ""
          {{- range list "-_" "-." "_-" "__" "_." ".-" "._" ".." }}
          "X{{ substr 0 1 . }}Api{{ substr 1 2 . }}Key": ""
          "X{{ substr 0 1 . }}Forwarded{{ substr 1 2 . }}For": ""
          "X{{ substr 0 1 . }}Real{{ substr 1 2 . }}IP": ""
          {{- end }}

  services:
    rlstore:
      failover: {service: rlstore-ready, fallback: rlstore-outage}
    rlstore-ready:
      loadBalancer:
        servers: &nodes
          {{- range env "RLSTORE_ENDPOINTS" | splitList "," }}
          - url: "{{ trim . }}"
          {{- end }}
        serversTransport: rlstore
        healthCheck: {path: /readyz, interval: 1s, timeout: 2s}
    # If no node is ready, the policy's on_unavailable setting decides.
    rlstore-outage:
      loadBalancer:
        servers: *nodes
        serversTransport: rlstore
        healthCheck: {path: "/readyz?outage=ok", interval: 1s, timeout: 2s}

  serversTransports:
    rlstore:
      {{- with env "RLSTORE_TLS_CA" }}
      rootCAs: ["{{ . }}"]
      {{- end }}
      serverName: {{ env "RLSTORE_TLS_NAME" | default "node.rlstore" }}
      disableHTTP2: true
      maxIdleConnsPerHost: {{ $pending }}
      forwardingTimeouts: {dialTimeout: 1s, responseHeaderTimeout: 6s}
