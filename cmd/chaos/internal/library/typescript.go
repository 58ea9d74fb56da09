package library

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
)

const (
	// driver is the program of the Node.js process, from the root of the source tree.
	driver = "rpc/client-ts/test/chaos-driver.mjs"
	// exitTimeout is how long the process may live after its client is closed.
	exitTimeout = 15 * time.Second
)

// process is a client in a Node.js process. Calls and answers are lines of JSON.
type process struct {
	cmd     *exec.Cmd
	kill    context.CancelFunc
	errs    strings.Builder
	calls   chan numberedCall
	lastID  atomic.Uint64
	waiting sync.Map      // chan Answer by ID
	ended   chan struct{} // closed when the output has ended
	err     error         // of the output
}

type numberedCall struct {
	Call

	ID uint64 `json:"id"`
}

// StartTypeScript starts a client of the TypeScript library.
func StartTypeScript(cfg Config) (Client, error) {
	options, _ := json.Marshal(cfg)
	ctx, kill := context.WithCancel(context.Background())
	p := &process{
		cmd:  exec.CommandContext(ctx, "node", driver, string(options)), //nolint:gosec // our nodes
		kill: kill, calls: make(chan numberedCall, 1024), ended: make(chan struct{}),
	}
	p.cmd.Stderr = &p.errs
	in, inErr := p.cmd.StdinPipe()
	out, outErr := p.cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, p.cmd.Start()); err != nil {
		kill()
		return nil, fmt.Errorf("%w; install Node.js, or use --libraries 0", err)
	}
	answers := json.NewDecoder(out)
	err := answers.Decode(new(string)) // it is ready
	go p.send(in)
	go p.receive(answers)
	if err != nil {
		return nil, fmt.Errorf("%w\nrun \"bash rpc/client-ts/build\", and chaos in the same folder",
			errors.Join(err, p.Close()))
	}
	return p, nil
}

// send writes the calls. If that fails, the process has ended, and so does its output.
func (p *process) send(in io.WriteCloser) {
	buffer := bufio.NewWriterSize(in, 64<<10)
	lines := json.NewEncoder(buffer)
	for c := range p.calls {
		if _ = lines.Encode(c); len(p.calls) == 0 {
			_ = buffer.Flush()
		}
	}
	_ = in.Close()
}

func (p *process) receive(answers *json.Decoder) {
	defer close(p.ended)
	for {
		var line struct {
			Answer

			ID uint64
		}
		if p.err = answers.Decode(&line); p.err != nil {
			return
		}
		v, _ := p.waiting.LoadAndDelete(line.ID)
		if caller, ok := v.(chan Answer); ok {
			caller <- line.Answer
		}
	}
}

func (p *process) Do(ctx context.Context, c Call) Answer {
	id, answer := p.lastID.Add(1), make(chan Answer, 1)
	p.waiting.Store(id, answer)
	for calls := p.calls; ; calls = nil {
		select {
		case calls <- numberedCall{c, id}:
		case a := <-answer:
			return a
		case <-p.ended:
			return Answer{Code: connect.CodeInternal, Message: "Node.js has ended: " + p.err.Error()}
		case <-ctx.Done():
			return Answer{Code: connect.CodeCanceled, Message: "the call has not returned"}
		}
	}
}

// Close closes the client after the last call. It fails unless the process then ends by itself.
func (p *process) Close() error {
	defer p.kill()
	defer time.AfterFunc(exitTimeout, p.kill).Stop()
	close(p.calls)
	<-p.ended
	if err := p.cmd.Wait(); err != nil {
		return fmt.Errorf("node %s: %w\n%s", driver, err, &p.errs)
	}
	return nil
}
