//go:build unix

package testserver

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"
)

// mysqlQuery runs statements as the administrator, and returns the first row of the last one. It
// implements just enough of the protocol, because the MySQL server package has no client.
func mysqlQuery(addr string, statements ...string) (row []string, err error) {
	conn, err := net.DialTimeout("tcp", addr, stopLimit)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(stopLimit)); err != nil {
		return nil, err
	}
	c := &mysqlConn{conn: conn}
	if err := c.login(); err != nil {
		return nil, fmt.Errorf("log in: %w", err)
	}
	for _, statement := range statements {
		if row, err = c.query(statement); err != nil {
			return nil, fmt.Errorf("%s: %w", statement, err)
		}
	}
	c.sequence = 0
	_, _ = c.exchange([]byte{mysqlQuit}) // the server closes the connection, and logs no warning
	return row, nil
}

// The first bytes of packets.
const (
	mysqlOK, mysqlQuit, mysqlCommandQuery         = 0, 1, 3
	mysqlNull, mysqlLength2, mysqlEOF, mysqlError = 0xfb, 0xfc, 0xfe, 0xff
)

type mysqlConn struct {
	conn     net.Conn
	sequence byte
}

func (c *mysqlConn) login() error {
	if _, err := c.read(); err != nil {
		return err
	}
	const longPassword, withDatabase, protocol41, secureConnection, pluginAuth, utf8mb4 = 1, 8, 1 << 9, 1 << 15, 1 << 19, 45
	hello := binary.LittleEndian.AppendUint32(nil, longPassword|withDatabase|protocol41|secureConnection|pluginAuth)
	hello = append(binary.LittleEndian.AppendUint32(hello, 1<<24), utf8mb4)
	hello = append(append(hello, make([]byte, 23)...), "admin\x00\x00locks\x00caching_sha2_password\x00"...)
	reply, err := c.exchange(hello)
	if err == nil && reply[0] == mysqlEOF { // the server requests another method; the password is empty in all
		reply, err = c.exchange(nil)
	}
	if err == nil && reply[0] != mysqlOK {
		err = fmt.Errorf("unexpected response %q", reply)
	}
	return err
}

func (c *mysqlConn) query(statement string) (row []string, err error) {
	c.sequence = 0
	packet, err := c.exchange(append([]byte{mysqlCommandQuery}, statement...))
	if err != nil || packet[0] == mysqlOK {
		return nil, err
	}
	for ends := 0; ends < 2; { // one marker follows the columns, and one the rows
		switch packet, err = c.read(); {
		case err != nil:
			return nil, err
		case packet[0] == mysqlEOF:
			ends++
		case ends == 1 && row == nil:
			row = mysqlRow(packet)
		}
	}
	return row, nil
}

// mysqlRow decodes values of less than 64 KiB.
func mysqlRow(packet []byte) (row []string) {
	for len(packet) > 0 {
		start, n := 1, int(packet[0])
		switch n {
		case mysqlNull:
			n = 0
		case mysqlLength2:
			start, n = 3, int(binary.LittleEndian.Uint16(packet[1:]))
		}
		row, packet = append(row, string(packet[start:start+n])), packet[start+n:]
	}
	return row
}

func (c *mysqlConn) exchange(payload []byte) ([]byte, error) {
	header := binary.LittleEndian.AppendUint32(nil, uint32(len(payload))|uint32(c.sequence)<<24)
	if _, err := c.conn.Write(append(header, payload...)); err != nil {
		return nil, err
	}
	return c.read()
}

// read returns the next packet, which is not empty, or the error that it contains.
func (c *mysqlConn) read() ([]byte, error) {
	var header [4]byte
	if _, err := io.ReadFull(c.conn, header[:]); err != nil {
		return nil, err
	}
	c.sequence = header[3] + 1
	packet := make([]byte, binary.LittleEndian.Uint32(header[:])&(1<<24-1))
	switch _, err := io.ReadFull(c.conn, packet); {
	case err != nil:
		return nil, err
	case len(packet) == 0:
		return nil, errors.New("empty packet")
	case packet[0] == mysqlError && len(packet) > 3:
		return nil, fmt.Errorf("error %d: %s", binary.LittleEndian.Uint16(packet[1:]), packet[3:])
	}
	return packet, nil
}
