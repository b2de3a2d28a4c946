// Package electortest tests kubemw with the LeaderElector of client-go. It belongs to the
// integration suite, because the elector's dependencies take minutes to compile.
package electortest
