//go:build unix && !linux

package job

import "syscall"

// adoptsOrphans is false, because these systems have no portable form of a subreaper.
var adoptsOrphans = false

// adoptOrphans is never called on these systems.
func adoptOrphans() *syscall.SysProcAttr { return nil }

// replaceFile duplicates the descriptor by onto old.
func replaceFile(by, old int) error { return syscall.Dup2(by, old) }
