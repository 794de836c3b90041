// Package rpc lists the calls between nodes, and sends them as JSON over the raft port.
package rpc

import (
	"context"
	"encoding/json"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
)

// The methods for calls between nodes, with their request and reply types. All but MethodForward and
// pages use JSON.
const (
	MethodStatus       uint8 = 1  // peers.Status -> peers.Status
	MethodForward      uint8 = 2  // group.Forwarded -> binary reply
	MethodAcceptPlan   uint8 = 3  // member.Plan -> nothing
	MethodClusterInfo  uint8 = 5  // member.Member -> bootstrap.ClusterInfo; changes nothing
	MethodAwaitCatalog uint8 = 7  // index of the catalog's log -> nothing, once it is applied
	MethodJoin         uint8 = 8  // member.Member -> all members if it needs approval, else nothing
	MethodQuery        uint8 = 9  // see raftnode.Node.QueryPeers
	MethodFlush        uint8 = 18 // []limiter.Key -> nothing

	MethodLendCatalog uint8 = 22 // an index -> the next committed commands, from any node
	MethodPing        uint8 = 23 // peers.report -> peers.report

	// Calls to the leader of a group. The request comes with the group's id.
	MethodChangeCatalog   uint8 = 6  // catalogfsm.Command -> its index and result
	MethodTransfer        uint8 = 10 // node ID, or "" for any -> member id of the new leader
	MethodPin             uint8 = 11 // member id of the new leader -> nothing
	MethodAddMember       uint8 = 12 // member.Member -> nothing
	MethodCheckRemoval    uint8 = 13 // node ID -> its member id, or "" if it is not a member
	MethodRemoveMember    uint8 = 14 // member id -> nothing
	MethodDemote          uint8 = 15 // member id -> disk.RepairState
	MethodLastCommand     uint8 = 16 // nothing -> index of the last applied command
	MethodAddRestoreChunk uint8 = 17 // a chunk of a backup -> nothing
	MethodBarrier         uint8 = 19 // nothing -> index of an entry that was committed after the call began
	MethodPurge           uint8 = 20 // a deleted policy -> nothing
	MethodRelease         uint8 = 21 // member id -> whether it may delete its replica

	// Reads of a shard that the caller may lack. Most requests come with the shard's id.
	MethodSummarize    uint8 = 30 // a policy -> reads.ShardSummary; only to the leader
	MethodStalePeek    uint8 = 31 // a peek and its limits -> the reply and its age
	MethodPolicyMemory uint8 = 32 // nothing -> bytes by policy
	MethodReadUsage    uint8 = 33 // a policy and a stripe -> the first page of some rows
	MethodSaveShard    uint8 = 34 // the expected slots and index -> the first page of a snapshot
	MethodPage         uint8 = 35 // the id on a page -> the next page
	MethodEvents       uint8 = 36 // the number of entries to skip -> relay.Page
	MethodReadCredits  uint8 = 37 // a query and a stripe -> the first page of some grants
	MethodFootprints   uint8 = 38 // a future slot map -> []fsm.Footprint

	MethodConfirmWebhook uint8 = 50 // a revision of the catalog -> the version of its slots; to the leader of a shard
	MethodSignWebhook    uint8 = 51 // bytes -> their signature
)

// Timeout bounds the calls that background tasks make.
const Timeout = 5 * time.Second

// TimeWithin shortens a wait, if that is needed to tell the caller in time that nothing was applied.
func TimeWithin(ctx context.Context, wait time.Duration) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(wait, time.Until(deadline)*3/4)
	}
	return wait
}

// GroupCall is a request about one group.
type GroupCall[T any] struct {
	Group   uint32 `json:"group"`
	Request T      `json:"request"`
}

// Call sends req to a node as JSON, and decodes the answer into resp; either may be nil. If to has
// no ID, any node at the address may answer. The errors are those of [mesh.Port.Call].
func Call(ctx context.Context, port *mesh.Port, to member.Member, method uint8, req, resp any) error {
	answer, err := CallBytes(ctx, port, to, method, req)
	if err != nil || resp == nil {
		return err
	}
	return json.Unmarshal(answer, resp)
}

// CallBytes is like [Call], but doesn't decode the answer.
func CallBytes(ctx context.Context, port *mesh.Port, to member.Member, method uint8, req any) ([]byte, error) {
	var body []byte
	if req != nil {
		var err error
		if body, err = json.Marshal(req); err != nil {
			return nil, err
		}
	}
	addr := to.Raft
	if to.ID != "" {
		addr = mesh.AddrOf(string(to.ID), to.Raft)
	}
	send := port.Call
	if method == MethodStatus || method == MethodPing {
		send = port.CallUrgent // a busy node must not look unreachable
	}
	return send(ctx, addr, method, body)
}

// Handler is the receiving side of [Call]: it decodes the request for f, and encodes the answer.
func Handler[Req any](f func(context.Context, Req) (any, error)) mesh.Handler {
	return BytesHandler(func(ctx context.Context, req Req) ([]byte, error) {
		resp, err := f(ctx, req)
		if err != nil || resp == nil {
			return nil, err
		}
		return json.Marshal(resp)
	})
}

// BytesHandler is the receiving side of [CallBytes].
func BytesHandler[Req any](f func(context.Context, Req) ([]byte, error)) mesh.Handler {
	return func(ctx context.Context, _ mesh.Identity, body []byte) ([]byte, error) {
		var req Req
		if err := json.Unmarshal(body, &req); err != nil {
			return nil, api.NewProblem(api.InvalidRequest, "invalid call between nodes: %v", err)
		}
		return f(ctx, req)
	}
}
