version: 2
updates:
  - package-ecosystem: gomod
    directories: [/, /deploy, /examples/frameworks, /bench/volume]
    schedule:
      interval: monthly
    groups:
      go:
        patterns: ["*"]
        # The workarounds in raftnode/README.md depend on these versions, so each update needs its own review.
        exclude-patterns: ["github.com/hashicorp/raft*", "go.etcd.io/bbolt"]
  - package-ecosystem: npm
    directory: /sdk/node
    schedule:
      interval: monthly
    groups:
      npm:
        patterns: ["*"]
  - package-ecosystem: pip
    directory: /sdk/python
    schedule:
      interval: monthly
    groups:
      python:
        patterns: ["*"]
  - package-ecosystem: docker
    directory: /
    schedule:
      interval: monthly
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
