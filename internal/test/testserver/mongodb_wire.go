//go:build unix

package testserver

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"net"
	"strconv"
	"time"
)

// BSON is a document for [MongoDB.Run], as alternating names and values. A value is a string, an
// int, a bool, a BSON or a []any.
type BSON []any

var littleEndian = binary.LittleEndian

func (d BSON) encode() []byte {
	out := make([]byte, 4)
	for i := 0; i < len(d); i += 2 {
		var kind byte
		var value []byte
		switch v := d[i+1].(type) {
		case string:
			kind, value = 0x02, append(littleEndian.AppendUint32(nil, uint32(len(v)+1)), v+"\x00"...)
		case BSON:
			kind, value = 0x03, v.encode()
		case []any:
			var elements BSON
			for j, element := range v {
				elements = append(elements, strconv.Itoa(j), element)
			}
			kind, value = 0x04, elements.encode()
		case bool:
			kind, value = 0x08, []byte{0}
			if v {
				value[0] = 1
			}
		case int:
			kind, value = 0x10, littleEndian.AppendUint32(nil, uint32(v))
		default:
			panic(fmt.Sprintf("testserver: cannot encode %T as BSON", v))
		}
		out = append(append(append(out, kind), d[i].(string)+"\x00"...), value...)
	}
	out = append(out, 0)
	littleEndian.PutUint32(out, uint32(len(out)))
	return out
}

// decodeBSON returns the strings, booleans and numbers (as int) at the top level of a document.
func decodeBSON(doc []byte) (map[string]any, error) {
	fields := map[string]any{}
	for rest := doc[4:]; rest[0] != 0; {
		name, value, _ := bytes.Cut(rest[1:], []byte{0})
		var size int
		switch key := string(name); rest[0] {
		case 0x01:
			size, fields[key] = 8, int(math.Float64frombits(littleEndian.Uint64(value)))
		case 0x02:
			size = 4 + int(littleEndian.Uint32(value))
			fields[key] = string(value[4 : size-1])
		case 0x03, 0x04: // document, array
			size = int(littleEndian.Uint32(value))
		case 0x07: // object ID
			size = 12
		case 0x08:
			size, fields[key] = 1, value[0] != 0
		case 0x09, 0x11: // date, timestamp
			size = 8
		case 0x10:
			size, fields[key] = 4, int(int32(littleEndian.Uint32(value)))
		case 0x12:
			size, fields[key] = 8, int(littleEndian.Uint64(value))
		default:
			return nil, fmt.Errorf("field %s has the unsupported BSON type %#x", name, rest[0])
		}
		rest = value[size:]
	}
	return fields, nil
}

// Run sends a command to the database admin, without TLS or authentication. It returns the
// strings, booleans and numbers (as int) at the top level of the reply.
func (m *MongoDB) Run(command ...any) (map[string]any, error) {
	conn, err := net.DialTimeout("tcp", m.addr, stopLimit)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(stopLimit))
	const opMsg, headerSize = 2013, 21 // length, two IDs, opcode, flags and the kind of the section
	message := append(make([]byte, headerSize), append(BSON{}, append(command, "$db", "admin")...).encode()...)
	littleEndian.PutUint32(message, uint32(len(message)))
	littleEndian.PutUint32(message[12:], opMsg)
	if _, err := conn.Write(message); err != nil {
		return nil, err
	}
	if _, err := io.ReadFull(conn, message[:headerSize]); err != nil {
		return nil, err
	}
	body := make([]byte, littleEndian.Uint32(message)-headerSize)
	if _, err := io.ReadFull(conn, body); err != nil {
		return nil, err
	}
	reply, err := decodeBSON(body)
	if err == nil && reply["ok"] != 1 {
		err = fmt.Errorf("%s on %s: %v: %v", command[0], m.addr, reply["codeName"], reply["errmsg"])
	}
	return reply, err
}
