// Package sim simulates clusters with random faults. README.md explains how to use it.
//
// A simulation runs the server of `rlstore serve` several times in one process. These parts are
// simulated:
//
//   - the network (network.go);
//   - the disks (disk.go, log.go);
//   - the clocks that nodes read (clock.go);
//   - all other time, by testing/synctest.
//
// nemesis.go lists the faults, and package workload provides the callers. At the end of a run, package check compares
// what the callers saw with what the nodes applied, and snapshots.go compares each snapshot with a replay of the log.
// power.go determines which entries a power failure may have lost, steps.go crashes nodes in the middle of splits and
// moves, and voters.go checks every membership change.
//
// Each run also checks liveness. A majority of voters must elect a leader while the other nodes are still down
// (liveness.go). A few seconds after the cluster is ready again, each client that lived through the faults must get
// takes allowed and denied by every shard, and close promptly (survivors.go). These clients use HTTP requests;
// client/liveness_test.go covers streams, permits and connection counts.
package sim
