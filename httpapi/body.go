package httpapi

import (
	"bytes"
	"errors"
	"io"
	"mime"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/limiter/fairshare"
)

// mediaType returns the request's content type, which must be one of allowed, and whether it names the charset Latin-1.
func mediaType(r *request, allowed ...string) (_ string, isLatin1 bool, _ error) {
	if enc := r.Header.Get("Content-Encoding"); enc != "" && enc != "identity" {
		return "", false, api.NewProblem(api.UnsupportedMediaType,
			"content encoding %.80q is not supported; send the body uncompressed", enc)
	}
	given := r.Header.Get("Content-Type")
	if slices.Contains(allowed, given) { // the usual case, without parsing
		return given, false, nil
	}
	if media, params, _ := mime.ParseMediaType(given); slices.Contains(allowed, media) {
		switch charset := params["charset"]; separators.Replace(strings.ToLower(charset)) {
		case "", "utf8", "usascii", "ascii":
			return media, false, nil
		case "iso88591", "latin1": // the default of several clients for Java and PowerShell
			return media, true, nil
		default:
			return "", false, api.NewProblem(api.UnsupportedMediaType, "charset %.80q is not supported; use UTF-8", charset)
		}
	}
	hint := "use " + describe.Or(allowed) + "; in curl, add -H 'Content-Type: " + allowed[0] + "'"
	if given == "" {
		return "", false, api.NewProblem(api.UnsupportedMediaType, "the request has no content type; %s", hint)
	}
	return "", false, api.NewProblem(api.UnsupportedMediaType, "content type %.80q is not supported; %s", given, hint)
}

var separators = strings.NewReplacer("-", "", "_", "")

// readTyped returns a body of one of the allowed types, with text in UTF-8. If it is optional and empty, the type is "".
func readTyped(r *request, optional bool, allowed ...string) (media string, body []byte, err error) {
	if optional && r.ContentLength == 0 {
		return "", nil, nil
	}
	media, isLatin1, typeErr := mediaType(r, allowed...)
	if typeErr != nil && (!optional || r.ContentLength > maxEmptyBody) {
		return "", nil, typeErr
	}
	if body, err = readBody(r, r.Body, r.ContentLength); err != nil || optional && isEmpty(body) {
		return "", nil, err
	}
	if media != api.MediaBatch {
		body = bytes.TrimPrefix(body, []byte("\ufeff")) // as from a StreamWriter of .NET
		if isLatin1 && !utf8.Valid(body) {              // other clients only claim it
			body, _ = charmap.ISO8859_1.NewDecoder().Bytes(body) // every byte is valid
		}
	}
	return media, body, typeErr
}

const maxEmptyBody = 8 // bytes

// isEmpty reports whether a body is what a client sends if its caller gives it none: no bytes in chunks, or the JSON of nothing. In
// PHP, that is an empty list.
func isEmpty(body []byte) bool {
	return len(body) <= maxEmptyBody && slices.Contains([]string{"", "null", "[]", `""`}, strings.TrimSpace(string(body)))
}

// readBody reads the whole body, up to [api.MaxBody] bytes. length is -1 if it is unknown. It fails if the caller's
// requests need too much memory.
func readBody(r *request, in io.Reader, length int64) ([]byte, error) {
	if length > api.MaxBody {
		return nil, tooLargeError()
	}
	// Allocate little at first, so that a false Content-Length can't waste memory.
	initialSize := int64(512)
	if length >= 0 {
		initialSize = min(length+1, 4096)
	}
	body := make([]byte, 0, initialSize)
	for {
		if len(body) == cap(body) {
			if err := r.reserve(fairshare.BodyFactor * cap(body)); err != nil {
				return nil, err
			}
			body = slices.Grow(body, cap(body))
		}
		n, err := in.Read(body[len(body):cap(body)])
		body = body[:len(body)+n]
		switch {
		case len(body) > api.MaxBody:
			return nil, tooLargeError()
		case errors.Is(err, io.EOF) && int64(len(body)) >= length: // a stream can end early
			return body, nil
		case err != nil:
			return nil, api.NewProblem(api.InvalidRequest, "reading the body failed after %d bytes: %v", len(body), err)
		}
	}
}

// maxDiscard is the maximum number of bytes that discardBody reads.
const maxDiscard = 4 * api.MaxBody

// discardBody discards the rest of the body before an error response. Many clients send the whole body
// before they read. If the server closed the connection early, they would get a connection reset
// instead of the response.
func discardBody(r *request) {
	// With Expect, the client waits for the status before it sends the body.
	if r.Header.Get("Expect") == "" && r.ContentLength <= maxDiscard {
		io.CopyN(io.Discard, r.Body, maxDiscard)
	}
}

func tooLargeError() error {
	return api.NewProblem(api.PayloadTooLarge, "the body is larger than %d bytes; split the request", api.MaxBody)
}

// readJSON decodes a body that must be JSON into v.
func readJSON(r *request, v any) error { return r.ReadJSON(v, false) }

// readOptionalJSON is like readJSON, but accepts an empty body.
func readOptionalJSON(r *request, v any) error { return r.ReadJSON(v, true) }

// ReadJSON decodes a body that must be JSON, or else empty if it is optional.
func (r *request) ReadJSON(v any, optional bool) error {
	media, body, err := readTyped(r, optional, api.MediaJSON)
	if err != nil || media == "" {
		return err
	}
	return decodeJSON(body, v)
}

// readDocument reads a JSON or YAML body.
func readDocument(r *request) ([]byte, error) {
	_, body, err := readTyped(r, false, api.MediaJSON, api.MediaYAML, "text/yaml", "application/x-yaml")
	return body, err
}
