package mesh

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// Identity is how a node introduces itself in the handshake.
type Identity struct {
	ClusterID string `json:"cluster,omitempty"` // "" until the node is in a cluster
	MemberID  string `json:"node"`              // at most api.MaxMemberID bytes

	Format       uint8 `json:"format,omitempty"`        // the oldest that a peer must know
	NewestFormat uint8 `json:"newest_format,omitempty"` // the newest that it can read
}

// inDifferentClusters reports whether two nodes belong to different clusters.
func inDifferentClusters(a, b Identity) bool {
	return a.ClusterID != b.ClusterID && a.ClusterID != "" && b.ClusterID != ""
}

// doc.go describes the handshake.
const (
	protocolRaft  = 'R'
	protocolCalls = 'C'

	protocolVersion = 4
	// maxHello is the maximum size of a hello's JSON. Two member ids need most of it if JSON has to
	// escape every byte.
	maxHello = 2048
)

// hello is what the dialing node sends.
type hello struct {
	protocol byte
	From     Identity `json:"from"`
	To       string   `json:"to,omitempty"` // id of the member to reach; "" accepts any node
	Group    uint32   `json:"group,omitempty"`
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (h hello) encode() []byte {
	body, err := json.Marshal(h)
	if err != nil {
		panic(err) // strings and numbers always marshal
	}
	body = append(body, '\n') // makes an HTTP server respond, so that readAnswer can recognize it
	b := binary.BigEndian.AppendUint16([]byte{h.protocol, protocolVersion}, uint16(len(body)))
	b = append(b, body...)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// readHello reads a hello without reading past it. The error is io.EOF if the other side sent
// nothing, and a *RefusedError if it is a node with another protocol version.
func readHello(r io.Reader) (h hello, err error) {
	b := make([]byte, 4, 4+maxHello+4)
	if _, err := io.ReadFull(r, b); err != nil {
		return h, explainReadError(err)
	}
	size := int(binary.BigEndian.Uint16(b[2:]))
	if err := checkProtocol(b); err != nil {
		return h, err
	}
	if b[1] == 2 { // its hello has no length
		return h, &RefusedError{Reason: fmt.Sprintf("uses version %d of the node-to-node protocol, not 2; "+
			"upgrade the nodes that still run a build from before 0.2.0", protocolVersion)}
	}
	if size > maxHello {
		return h, fmt.Errorf("its handshake is %d bytes; the limit is %d", size, maxHello)
	}
	b = b[:4+size+4]
	if _, err := io.ReadFull(r, b[4:]); err != nil {
		return h, explainReadError(noEOF(err))
	}
	body, sum := b[:4+size], b[4+size:]
	switch {
	case b[1] != protocolVersion:
		return h, &RefusedError{Reason: fmt.Sprintf("uses version %d of the node-to-node protocol, not %d",
			protocolVersion, b[1])}
	case crc32.Checksum(body, castagnoli) != binary.BigEndian.Uint32(sum):
		return h, errors.New("its handshake has a bad checksum")
	}
	if err := json.Unmarshal(body[4:], &h); err != nil {
		return h, fmt.Errorf("its handshake cannot be read: %w", err)
	}
	if len(h.From.MemberID) > api.MaxMemberID || len(h.To) > api.MaxMemberID {
		return h, fmt.Errorf("its handshake has a node id of more than %d bytes", api.MaxMemberID)
	}
	h.protocol = b[0]
	return h, nil
}

var (
	errHTTP = errors.New("it sent an HTTP request, but this port is for nodes only")
	errTLS  = errors.New("it began a TLS handshake, but this node has no certificates; set --certs-dir")
)

// answerHTTP points an HTTP client to the right port. It also shows a TLS client that this port doesn't use TLS.
func answerHTTP(c io.ReadWriter) {
	c.Read(make([]byte, 64<<10)) // if bytes are left, Close resets the connection, and the answer is lost
	io.WriteString(c, "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Type: text/plain\r\n\r\n"+
		"this is the raft port, which only nodes use; send requests to the HTTP port, by default 8101")
}

// checkProtocol returns an error that names the protocol if the other side is not a node.
func checkProtocol(b []byte) error {
	switch prefix := string(b[:2]); {
	case (b[0] == protocolRaft || b[0] == protocolCalls) && b[1] < ' ':
		return nil
	case prefix == "\x16\x03":
		return errTLS
	case strings.Contains(" GET POST PUT HEAD DELETE OPTIONS PATCH PRI CONNECT", " "+prefix): // the start of a method
		return errHTTP
	}
	return fmt.Errorf("it is not an rlstore node: it began with 0x%x", b)
}

// The first byte of the answer to a hello.
const (
	statusAccepted  = 0
	statusRefused   = 1 // don't try again
	statusRetryable = 2
)

// accepted is the whole answer to an accepted hello.
var accepted = []byte{statusAccepted, 0}

// answer encodes the rejection.
func (e *RefusedError) answer() []byte {
	reason := e.Reason[:min(len(e.Reason), 255)]
	status := byte(statusRefused)
	if e.Retryable {
		status = statusRetryable
	}
	return append([]byte{status, byte(len(reason))}, reason...)
}

// readAnswer reads the answer to a hello without reading past it.
func readAnswer(r io.Reader) error {
	b := make([]byte, 2, 2+255)
	_, err := io.ReadFull(r, b)
	if err == nil && b[0] <= statusRetryable {
		b = b[:2+int(b[1])]
		_, err = io.ReadFull(r, b[2:])
	}
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return refuseForNow("closed the connection during the handshake; " +
			"if it uses TLS, set --certs-dir on this node, too")
	case err != nil:
		return fmt.Errorf("it did not finish the handshake: %w", err)
	case string(b) == "HT":
		return refuseForNow("speaks HTTP, so this is the wrong port; use the raft port, by default 9101")
	case b[0] > statusRetryable:
		return fmt.Errorf("it is not an rlstore node: it answered with 0x%x", b)
	case b[0] != statusAccepted:
		return &RefusedError{Reason: printable(string(b[2:])), Retryable: b[0] == statusRetryable}
	}
	return nil
}

// printable replaces control characters, so that text from a peer can't garble the log.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r == 0x7f {
			return '?'
		}
		return r
	}, strings.ToValidUTF8(s, "?"))
}
