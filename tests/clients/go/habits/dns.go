package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"syscall"
	"time"

	coracle "coracle.dev/client"
)

// lookupDelay exceeds the client's connect timeout, as a lookup does while the first name server is down.
const lookupDelay = 2500 * time.Millisecond

// answerSlowly answers one DNS query with two loopback addresses. The test's server is at the second.
func answerSlowly(conn net.Conn) {
	const headerBytes, typeA = 12, 1
	defer conn.Close()
	var length uint16
	check(binary.Read(conn, binary.BigEndian, &length))
	query := make([]byte, length)
	_, err := io.ReadFull(conn, query)
	check(err)
	nameEnd := headerBytes + bytes.IndexByte(query[headerBytes:], 0) + 1
	reply := append([]byte{query[0], query[1], 0x81, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}, query[headerBytes:nameEnd+4]...)
	if query[nameEnd+1] == typeA {
		for _, last := range []byte{2, 1} {
			reply[7]++
			reply = append(reply, 0xc0, headerBytes, 0, typeA, 0, 1, 0, 0, 0, 0, 0, 4, 127, 0, 0, last)
		}
	}
	time.Sleep(lookupDelay)
	conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(reply))), reply...))
}

// ignoreConnections makes a port of the first address drop connection attempts, by filling its backlog.
func ignoreConnections(port int) (release func()) {
	address := [4]byte{127, 0, 0, 2}
	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	check(err)
	check(syscall.Bind(socket, &syscall.SockaddrInet4{Addr: address, Port: port}))
	check(syscall.Listen(socket, 0))
	filler, err := net.DialTCP("tcp", nil, &net.TCPAddr{IP: address[:], Port: port})
	check(err)
	return func() {
		filler.Close()
		syscall.Close(socket)
	}
}

// slowLookup checks that a client connects despite a slow name server and a dead address.
func slowLookup() {
	defer func(original *net.Resolver) { net.DefaultResolver = original }(net.DefaultResolver)
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go answerSlowly(server)
		return client, nil
	}}
	node := httptest.NewServer(http.HandlerFunc(func(answer http.ResponseWriter, _ *http.Request) {
		answer.Header().Set("Coracle-Index", "1")
	}))
	defer node.Close()
	defer ignoreConnections(node.Listener.Addr().(*net.TCPAddr).Port)()
	endpoint := strings.Replace(node.URL, "127.0.0.1", "node.test", 1)
	// Go on without a context, because no token may be sent to a host name over plain HTTP.
	check(os.Setenv("CORACLE_CONTEXTS", os.DevNull))
	client, err := coracle.Connect(coracle.Options{Endpoints: []string{endpoint}, Timeout: patience})
	check(err)
	defer client.Close()
	_, err = client.Fsm("probe").Query(context.Background(), "get", nil, nil)
	check(err)
}
