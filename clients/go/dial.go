package coracle

import (
	"cmp"
	"context"
	"net"
	"time"
)

const (
	// The DNS lookup timeout. A resolver tries its next server only after five seconds.
	lookupTimeout = 12 * time.Second
	// The delay between connection attempts to successive addresses of a host.
	dialStagger = 300 * time.Millisecond
)

// dial connects to the first address of a host that responds.
//
// A net.Dialer has one timeout for the lookup and all addresses, so one dead name server or address would consume it.
func dial(ctx context.Context, network, hostPort string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(hostPort)
	if err != nil {
		return nil, err
	}
	lookup, endLookup := context.WithTimeout(ctx, lookupTimeout)
	defer endLookup()
	addresses, err := net.DefaultResolver.LookupIPAddr(lookup, host)
	if err != nil {
		return nil, err
	}

	type outcome struct {
		conn net.Conn
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	outcomes := make(chan outcome)
	connect := func(address net.IPAddr) {
		dialer := net.Dialer{Timeout: connectTimeout}
		conn, err := dialer.DialContext(ctx, network, net.JoinHostPort(address.String(), port))
		select {
		case outcomes <- outcome{conn, err}:
		case <-ctx.Done():
			if err == nil {
				conn.Close()
			}
		}
	}
	for started, failed := 0, 0; failed < len(addresses); {
		if started < len(addresses) {
			go connect(addresses[started])
			started++
		}
		select {
		case result := <-outcomes:
			if result.err == nil {
				return result.conn, nil
			}
			err = cmp.Or(err, result.err)
			failed++
		case <-time.After(dialStagger):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return nil, err
}
