# The default for PROMETHEUS_MAPPER_YAML. Other stats keep their names, with _ instead of dots.
mappings:
  - match: 'ratelimit_server.*.total_requests'
    name: ratelimit_service_total_requests
    labels: {grpc_method: $1}
  - match: 'ratelimit_server.*.response_time'
    name: ratelimit_service_response_time_seconds
    labels: {grpc_method: $1}
    scale: 0.001
  - match: 'ratelimit.service.call.should_rate_limit.*'
    name: ratelimit_service_should_rate_limit_error
    labels: {err_type: $1}
  - match: '^ratelimit\.service\.rate_limit\.([^.]*)(?:\.([^.]*))?(?:\.([^.]*))?(?:\..*)?\.(\w+)$'
    match_type: regex
    name: ratelimit_service_rate_limit_$4
    labels: {domain: $1, key1: $2, key2: $3}
