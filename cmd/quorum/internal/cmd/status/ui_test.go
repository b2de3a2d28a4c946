package status

import (
	"net"
	"testing"
)

func TestUIWarnsOnNonLoopbackAddress(t *testing.T) {
	for address, warns := range map[string]bool{"127.0.0.1": false, "127.8.8.8": false, "::1": false, "0.0.0.0": true, "::": true, "10.0.0.7": true} {
		if text := warnOfReaders(&net.TCPAddr{IP: net.ParseIP(address), Port: 80}); (text != "") != warns {
			t.Errorf("for %s the warning is %q", address, text)
		}
	}
}
