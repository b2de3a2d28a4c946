package config

import (
	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/settings/livesets"
	"github.com/quorumlock/quorum/internal/settings/machinestores"
)

// SetSystemFile replaces /etc/quorum/stores with path, and /etc/quorum/quorum.yaml with path+".yaml".
func SetSystemFile(path string) (restore func()) {
	settings, stores := machinestores.Settings, machinestores.File
	machinestores.Settings, machinestores.File = path+".yaml", path
	return func() { machinestores.Settings, machinestores.File = settings, stores }
}

// Fields returns the names of all settings.
func Fields() []string { return sortedKeys(fields) }

// SetOptions adds options to the Lockers that are opened until restore is called.
func SetOptions(options ...quorum.Option) (restore func()) {
	livesets.TestOptions = options
	return func() { livesets.TestOptions = nil }
}
