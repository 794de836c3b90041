# traefik.yaml
global: {checkNewVersion: false, sendAnonymousUsage: false}
entryPoints:
  web: {address: ":8080"}
  rlstore:
    address: 127.0.0.1:8090
    http: {maxHeaderBytes: 24000} # a node closes the connection on larger checks
    observability: {accessLogs: false} # or each request is logged twice
    forwardedHeaders: {trustedIPs: [127.0.0.1], notAppendXForwardedFor: true}
providers:
  file: {directory: /etc/traefik/dynamic}
