package doctest

import "regexp"

// HostStep is a step that is typed on a named host.
type HostStep struct {
	Host string
	Step
}

var hostPrompt = regexp.MustCompile(`^(\w+)# (.*)`)

// HostSession returns the steps of the page's shell-session blocks, whose prompts are "HOST# ".
func (p Page) HostSession() (steps []HostStep) {
	for _, l := range p.Lines {
		if l.Block != "shell-session" {
			continue
		}
		if m := hostPrompt.FindStringSubmatch(l.Text); m != nil {
			steps = append(steps, HostStep{m[1], Step{Line: l.Number, Command: m[2]}})
		} else if n := len(steps); n > 0 {
			steps[n-1].Output = append(steps[n-1].Output, l.Text)
		}
	}
	return steps
}
