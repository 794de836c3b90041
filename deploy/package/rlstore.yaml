# The settings of this node; 'rlstore serve --help' explains them.
# Fill in your own names and addresses, then run: systemctl enable --now rlstore
data-dir: /var/lib/rlstore

#node-id: n1
#http-addr: 10.0.0.1:8101
#raft-addr: 10.0.0.1:9101
#bootstrap-expect: 3
#join: [10.0.0.1:9101, 10.0.0.2:9101, 10.0.0.3:9101]

# Only for a new cluster. One shard is the fastest start, and you can split it later.
shards: 1

# A bucket, whose AWS_ variables belong into /etc/default/rlstore; or /var/backups/rlstore.
#backup-to: s3://my-backups/rlstore

# The user rlstore must be able to read these.
#certs-dir: /etc/rlstore/certs
#root-token-file: /etc/rlstore/root-token
#webhook-secret-file: /etc/rlstore/webhook-secret

# Takes don't wait for the disk. If most machines lose power at once, the last 100 ms are lost.
#fsync-interval: 100ms

#audit-log: /var/log/rlstore/audit.log
