// Package option implements client.TakeOption. The client and its middleware can define options with it, and
// applications can't see what an option changes.
package option

import "github.com/rlstore/rlstore/internal/pipeline/batcher"

// Option changes an operation before it is checked and sent. [Func] is its only implementation.
type Option interface{ isOption() }

// Func turns a function into an [Option].
type Func func(*batcher.Item)

func (Func) isOption() {}

// Apply applies an option to an item. A call through the interface would move every option to the heap.
func Apply(o Option, item *batcher.Item) { o.(Func)(item) }
