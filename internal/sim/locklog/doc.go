// Package locklog reads the JSON logs that quorum.Log writes and detects whether two processes
// held a lock concurrently. It implements quorum check:
//
//	var logs locklog.Logs
//	for _, file := range files {
//		if err := logs.Read(file.Name(), file); err != nil {
//			return err
//		}
//	}
//	verdict := logs.Judge(100 * time.Millisecond) // maximum clock skew
//	for _, finding := range verdict.Findings {
//		fmt.Println(finding)
//	}
//
// Each process must log at debug level, for example with
//
//	quorum.Log(slog.New(slog.NewJSONHandler(file, &slog.HandlerOptions{Level: slog.LevelDebug})))
//
// Files can be read in any order, and may contain unrelated lines and the output of several processes.
// Findings use only conclusive evidence: a lease counts until the last line that shows it was still
// held. Logs pass only if the [Verdict] also has no unclear cases and no gaps, such as a truncated
// record or another format. Memory use is proportional to the number of leases.
package locklog
