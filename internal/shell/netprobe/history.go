package netprobe

import (
	"slices"
	"time"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// window is for how long a sample counts.
	window = 6 * time.Second
	// leastSamples must all be late for a path to count as delayed.
	leastSamples = 3
)

// Stream is a msgr.Conn.
type Stream interface {
	StreamStats() (msgr.StreamStats, bool)
}

// History holds the recent samples of one path. The zero value is empty.
type History struct {
	samples  []sample
	quickest time.Duration

	stream     Stream
	sent, lost uint32 // of stream, as far as they are in samples
}

type sample struct {
	at         time.Time
	took       time.Duration
	sent, lost uint32
}

// Add takes a sample of a stream, and reports whether that has lost segments since the last one.
func (h *History) Add(stream Stream) bool {
	stats, ok := stream.StreamStats()
	if !ok {
		return false
	}
	if h.stream == nil || stats.RoundTrip < h.quickest {
		h.quickest = stats.RoundTrip
	}
	if stream != h.stream {
		h.stream = stream
		h.sent, h.lost = 0, 0
	}
	s := sample{at: time.Now(), took: stats.RoundTrip, sent: stats.Sent - h.sent, lost: uint32(max(int32(stats.Lost-h.lost), 0))}
	h.sent += s.sent
	h.lost += s.lost
	h.expire()
	h.samples = append(h.samples, s)
	return s.lost > 0
}

func (h *History) expire() {
	h.samples = slices.DeleteFunc(h.samples, func(s sample) bool { return time.Since(s.at) > window })
}

// State sums the samples up.
func (h *History) State() (state wire.LinkState) {
	h.expire()
	least := time.Hour
	for _, s := range h.samples {
		least = min(least, s.took)
		state.Sent += s.sent
		state.Lost += s.lost
		state.Losses += min(s.lost, 1)
	}
	if len(h.samples) >= leastSamples {
		state.DelayMs = uint32((least - h.quickest).Milliseconds())
	}
	return state
}
