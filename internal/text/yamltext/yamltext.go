// Package yamltext parses a YAML or JSON file, as saved by editors and other programs, into syntax trees. It parses a
// few documents at a time, so its memory use depends on the largest document rather than on the whole file. If a
// document is broken by something invisible to its author, the error names that cause instead of its symptoms.
package yamltext

import (
	"errors"
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/text/textfile"
)

const (
	// MaxDocumentBytes bounds one document, as UTF-8. Its tree can take 100 times as much memory.
	MaxDocumentBytes = 1 << 20
	// MaxErrors is the number of errors after which [Each] reads no more documents.
	MaxErrors = 1000
	// maxExplained is the number of errors after which Each stops looking for their causes, which is slow.
	maxExplained = 100
	// maxEmpty bounds the empty documents, which take time to parse but never count toward MaxErrors.
	maxEmpty = 10_000
)

// Check returns the errors in one document.
//
// To find the cause of an error, [Each] also checks corrected copies of a document, with trial set. The file is
// invalid in that case, but a trial must not affect later checks, for example of duplicates.
type Check func(root *yaml.Node, trial bool) []api.FieldError

// Each calls check with each document that is not empty, and returns all errors. It stops at the first document that
// it can't parse.
func Each(file []byte, check Check) []api.FieldError { return EachWithList(file, check, nil) }

// EachWithList is like [Each], but a document may exceed [MaxDocumentBytes] by the size of list, unless that is nil.
func EachWithList(file []byte, check Check, list *LongList) (errs []api.FieldError) {
	text, err := ToUTF8(file)
	if err != nil {
		return []api.FieldError{*err}
	}
	add := func(doc *parsed, check Check) (goOn bool) {
		result := doc.check(check, false)
		if len(result.errs) > 0 && len(errs) < maxExplained {
			result.errs = doc.explain(result, check)
		}
		errs = append(errs, result.errs...)
		return !result.broken && len(errs) < MaxErrors
	}
	empty := 0
	for doc := range parseAll(text) {
		if len(doc.roots) == 0 {
			empty++
		}
		if empty > maxEmpty {
			message := fmt.Sprintf("the file has more than %d empty documents; remove their lines of ---", maxEmpty)
			return append(errs, api.FieldError{Line: doc.line, Message: message})
		}
		var pieces []document
		if doc.tooLong != nil && list != nil {
			doc, pieces = list.split(doc)
		}
		if !add(doc, check) {
			return errs
		}
		for _, piece := range pieces {
			if !add(piece.parse(), list.Check) {
				return errs
			}
		}
	}
	return errs
}

var newline = []byte("\n")

// ToUTF8 is like [textfile.Decode], but returns its error in the same form as the other errors in a file.
func ToUTF8(file []byte) ([]byte, *api.FieldError) {
	text, err := textfile.Decode(file)
	if invalid, ok := errors.AsType[*textfile.Error](err); ok {
		return nil, &api.FieldError{Line: invalid.Line, Message: textfile.ErrInvalid.Error()}
	}
	return text, nil
}
