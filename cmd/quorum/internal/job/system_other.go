//go:build unix && !linux

package job

import (
	"os"
	"syscall"
)

// adoptsOrphans is false, because these systems have no portable form of a subreaper.
var adoptsOrphans = false

// adoptOrphans is never called on these systems.
func adoptOrphans() {}

// showsSignalsAfterExit is false, because macOS overwrites the ignored signals of a process that exits.
var showsSignalsAfterExit = false

func childAttributes() *syscall.SysProcAttr { return nil }

// hiddenChildren returns nothing, because these systems list processes only in the table.
func hiddenChildren(int, []process) []process { return nil }

// isZombie is false, because only the table shows that on these systems.
func isZombie(int) bool { return false }

// isOnlyChild is never called on these systems.
func isOnlyChild(int) bool { return false }

// runsThisProgram is false, because these systems do not show the executable of another process without cgo.
func runsThisProgram(int) bool { return false }

// mayWriteTo is false, because these systems do not show the descriptors of another process without cgo.
func mayWriteTo(int, []os.FileInfo) bool { return false }

// replaceFile duplicates the descriptor by onto old.
func replaceFile(by, old int) error { return syscall.Dup2(by, old) }
