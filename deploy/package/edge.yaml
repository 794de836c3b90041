# The settings of the edges on this machine; 'rlstore edge --help' explains them.
# Fill in your own names and addresses, then run: systemctl enable --now rlstore-edge

# The cluster. The user rlstore-edge must be able to read both files, and the token needs the take role.
#endpoints: [https://10.0.0.1:8101, https://10.0.0.2:8101, https://10.0.0.3:8101]
#tls-ca: /etc/rlstore/ca.crt
#token-file: /etc/rlstore/edge.token

# The edge's own API, with /readyz and /metrics.
#http-addr: 127.0.0.1:8201

# The reverse proxy. The edge can create Unix sockets in /run/rlstore-edge, and can't reach any in /tmp or /home.
#proxy-addr: 127.0.0.1:8090
#proxy-to: http://127.0.0.1:3000

# The proxies in front, such as nginx.
#proxy-trust: [127.0.0.1]

# The policies for every request, and those to allow if the edge starts during an outage or can't get a permit.
#proxy-policies: [site, web]
#fail-open: [site, web]

# Write these lists with one item per line, because an item may contain commas and braces.
# Exempt requests have no limit, so make sure that they can't reach your application's other pages.
#proxy-exempt:
#  - GET /healthz
#  - GET /static/
#proxy-route:
#  - POST /login=login
#  - POST /users/{id}/export=export
#proxy-refund:
#  - web=401,5xx

# Files named *.log in this directory are rotated daily. For the journal, write "-" with the quotes.
#proxy-access-log: /var/log/rlstore-edge/access.log

# How long open requests and WebSockets may continue when the edge stops. systemd waits for at most an hour.
#proxy-drain: 10s
