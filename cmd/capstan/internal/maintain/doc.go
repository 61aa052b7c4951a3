// Package maintain implements the planned work on servers that is directed from any host:
// `capstan server ok-to-stop`, `stop-mds` and `retire`.
//
// The monitors hold all state (mon/maintenance.go), and the servers act on it
// (cmd/capstan/internal/node). This package only looks, asks for the next step and waits. So a
// command that was interrupted can be repeated.
//
// Start at view.go, then stop.go.
package maintain
