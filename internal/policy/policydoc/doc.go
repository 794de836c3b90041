// Package policydoc parses and validates policy and override documents, and fills in their defaults. docs/policies.md
// lists the fields with their defaults and bounds. Only the node that receives a document parses it, so these rules may
// change without a new format.
//
// A document is YAML or JSON. [Parse] reports all errors at once, each with its line and
// field. The result is normalized: every default is filled in, so equal policies are equal
// values.
//
// No field is silently ignored, except for those that the server sets: revision, time_zone_rules, and an override's
// author and at. Ignoring these lets you edit the response to a GET and PUT it back.
//
// YAML anchors, aliases, tags and merge keys are rejected, to keep policies easy to read.
package policydoc
