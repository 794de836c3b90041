// Package api defines the HTTP API of rlstore: request and response types, headers, problem
// codes, and the mapping of keys to slots.
//
// It depends only on the standard library, so the client adds no other dependencies.
//
// The API is stable. Fields and codes can be added, but not renamed.
//
// A request has one of three outcomes:
//
//  1. Done: the response has the result.
//  2. Not applied: an error with [Problem.Outcome] [NotApplied]. Nothing was charged, and a
//     retry is safe.
//  3. Unknown: an error with outcome [Unknown]. Tokens may have been charged. A retry is safe
//     only with the same request id or session sequence number.
package api
