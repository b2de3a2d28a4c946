package job

import "golang.org/x/sys/unix"

// states maps SSTOP and SZOMB of <sys/proc.h> to the letters of ps.
var states = map[int8]byte{4: 'T', 5: 'Z'}

// processTable reads all processes from the kernel, as ps does.
func processTable() (all []process, complete bool) {
	table, err := unix.SysctlKinfoProcSlice("kern.proc.all")
	for i := range table {
		all = append(all, newProcess(&table[i]))
	}
	return all, err == nil
}

func readProcess(pid int) (p process, exists bool) {
	entry, err := unix.SysctlKinfoProc("kern.proc.pid", pid)
	if err != nil {
		return p, false
	}
	return newProcess(entry), true
}

func newProcess(p *unix.KinfoProc) process {
	return process{
		pid:     int(p.Proc.P_pid),
		parent:  int(p.Eproc.Ppid),
		group:   int(p.Eproc.Pgid),
		state:   states[p.Proc.P_stat],
		name:    unix.ByteSliceToString(p.Proc.P_comm[:]),
		started: uint64(p.Proc.P_starttime.Nano()),
		ignored: uint64(p.Proc.P_sigignore),
	}
}
