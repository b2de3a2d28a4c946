//go:build unix && !linux && !darwin

package job

import (
	"bytes"
	"fmt"
	"os/exec"
)

// processTable lists processes with ps, using columns that every Unix supports.
func processTable() (all []process, complete bool) {
	path, err := exec.LookPath("ps")
	if err != nil {
		path = "/bin/ps" // PATH may be unset
	}
	ps := exec.Command(path, "-A", "-o", "pid=,ppid=,pgid=,state=,comm=")
	out, _ := ps.Output() // a failure leaves the table empty
	for line := range bytes.Lines(out) {
		var p process
		var state string
		if _, err := fmt.Sscan(string(line), &p.pid, &p.parent, &p.group, &state, &p.name); err == nil && p.pid != ps.Process.Pid {
			p.state = state[0]
			all = append(all, p)
		}
	}
	return all, true
}

// readProcess knows only the ID of a process, because ps is too costly to run for each.
func readProcess(pid int) (p process, exists bool) { return process{pid: pid}, true }
