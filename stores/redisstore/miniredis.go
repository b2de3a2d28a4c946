package redisstore

// miniredisRunID stands in for the run ID of miniredis, which reports none. A constant is enough,
// because miniredis has neither persistence nor replicas: it keeps all its data or loses the record
// too. No other run ID contains a colon. lua/record.lua repeats the value.
const miniredisRunID = "test:miniredis"

// isMiniredis reports whether err is the response of miniredis to INFO server. Redis and Valkey
// return an empty string for a section that they do not know.
func isMiniredis(err error) bool {
	return err != nil && err.Error() == "section (server) is not supported"
}

// embeddedInfo describes an in-process server, which evicts nothing and does not support INFO.
func embeddedInfo(runID string) *serverInfo {
	return &serverInfo{runID: runID, embedded: true, evictionPolicy: noEviction}
}
