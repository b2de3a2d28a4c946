// Package display gives the CLI the engine's formats of holder labels and vote counts.
package display

import "github.com/quorumlock/quorum/internal/engine/display"

type Counts = display.Counts

var Label, LabelPID, LabelText, Process = display.Label, display.LabelPID, display.LabelText, display.Process
