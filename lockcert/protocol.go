package lockcert

import (
	"syscall"
	"time"
)

// protocolVersion must be raised when these messages, a request, a reply or the meaning of a step
// change. The coordinator refuses an agent of another version.
const protocolVersion = 1

// agentArg follows Verb to start an agent instead of a worker.
const agentArg = "agent"

// greeting is the agent's first message. Its layout never changes.
type greeting struct{ Protocol int }

type action int

// These actions have no answer.
const (
	keepAlive action = iota // the agent ends if it hears nothing for Delay
	forward                 // Request, to the worker; its programs start after Delay
	quit                    // a terminal does not pass the end of the input on
)

// These have one.
const (
	describe action = iota + 16
	startWorker
	killWorker
	endWorker
	signalThread
	isInLockCall

	makeDir
	adoptDir // remove it at the end
	removeDir
	writeFile
	readFile
	openForWriting
	isNoatime
)

// order is a message from the coordinator to an agent.
type order struct {
	ID     int
	Action action
	Worker int

	Request    request
	Delay      time.Duration
	Setup      setup
	TID        int
	Signal     syscall.Signal
	Path, Data string
}

// answer is a message from an agent: the result of the order ID or, without one, news of a worker.
type answer struct {
	ID   int
	Err  string
	Yes  bool
	PID  int
	Data string
	Info hostInfo

	Worker int
	Reply  *reply // nil: the worker has ended, for the reason in Err
}

// hostInfo is what checks must know about a machine.
type hostInfo struct {
	UID      int
	Unix     int64  // its wall clock
	PIDSpace string // equal for agents whose process ids mean the same
}
