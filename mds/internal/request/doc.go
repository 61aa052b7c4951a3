// Package request runs the operations of clients, and those that a rank starts itself.
//
//	Receive ─▶ throttle ─▶ Op.Plan ─▶ acquire locks ─▶ Op.Apply ─▶ reply, unlock, unpin
//	                        ▲   └─────────┴─▶ parked ◀────┘
//	                        └──── Wake ─────────┘
//
// A request that has waited is planned again from the start, so no step lies between its lookups
// and its changes. It never runs inside another one: Wake queues it for Pipeline.Settle.
//
// Start at pipeline.go. lookup.go has what plans are made of, and reply.go how operations end.
package request
