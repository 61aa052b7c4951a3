package serverpod

import (
	"context"
	"errors"
	"os"
	"testing"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/testkit"
)

func TestAProbeTakesEachVerdictFromThePodsProcess(t *testing.T) {
	t.Chdir(t.TempDir()) // the path of a socket must be short
	state := stateFile{path: "pod.json"}
	socket := probeSocket(state.path)
	if err := errors.Join(state.write(podState{}), os.WriteFile(socket, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	verdicts, ended := make(chan error, 3), make(chan error)
	verdicts <- nil
	verdicts <- errors.New("osd.3 is down")
	verdicts <- nil
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	go func() {
		ended <- answerProbes(ctx, socket, func(context.Context) error { return <-verdicts }, zerolog.Nop())
	}()
	testkit.Await(t, "the socket", func() bool {
		asked, _ := askPod(ctx, socket)
		return asked
	})
	if err := Ready(ctx, nil, state.path); err == nil || err.Error() != "osd.3 is down" {
		t.Errorf("the first probe gives %v", err)
	}
	if err := Ready(ctx, nil, state.path); err != nil {
		t.Errorf("the second probe gives %v", err)
	}
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if asked, _ := askPod(t.Context(), socket); asked {
		t.Error("a stopped server still answers")
	}
}
