package gateway_test

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"dunlin/internal/ops/config"
	"dunlin/internal/testkit"
	"dunlin/server"
)

// FuzzGatewayInput: whatever is sent to the gateway port, however it is split, and whether or not the sender is a known
// gateway, everything ends with the connection, and no gateway remains.
func FuzzGatewayInput(f *testing.F) {
	o := &server.Options{ServerName: "n", Trace: true, Debug: true}
	o.Gateway = config.Gateway{Name: "C", Host: "127.0.0.1", Port: -1, Compression: config.Compression{Mode: config.CompressionFast}}
	s, err := server.New(testkit.Local(o), server.WithLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		f.Fatal(err)
	}
	if err := s.Start(); err != nil {
		f.Fatal(err)
	}
	f.Cleanup(s.Shutdown)
	for _, in := range []string{
		"RMSG $G a 1\r\nx\r\n", "RMSG $G a + r q1 q2 1\r\nx\r\n", "HMSG $G a r 12 13\r\nNATS/1.0\r\n\r\nx\r\n", "QMSG $G a | q 0 1\r\nx\r\n",
		"RMSG $G _GR_.jZ6RvV.000000.a 1\r\nx\r\n", "RMSG $G a _GR_.000000.000000.r 1\r\nx\r\n", "RMSG $G _GR_.a 1\r\nx\r\n", "RMSG nobody a 1\r\nx\r\n",
		"RS+ $G a\r\n", "A+ $G\r\nA- $G\r\n", "A-\r\n", "PING\r\nPONG\r\n-ERR 'x'\r\n", "CONNECT {}\r\n", "SUB a 1\r\n",
		`INFO {"gateway":"Z","gateway_cmd":2,"gateway_cmd_payload":"JEc="}` + "\r\n", `INFO {"gateway":"Z","gateway_cmd":200}` + "\r\n",
		`CONNECT {"gateway":"Y","name":"N"}` + "\r\n" + `INFO {"server_id":"N","gateway":"Y","dunlin":"1","dunlin_compression":"s2_fast","dunlin_pool_size":3,"dunlin_pool_idx":-7}` + "\r\nxx",
	} {
		f.Add([]byte(in), uint8(5), true)
		f.Add([]byte(in), uint8(200), false)
	}
	f.Fuzz(func(t *testing.T, in []byte, step uint8, greets bool) {
		if low := bytes.ToLower(in); bytes.Contains(low, []byte(`url`)) || bytes.Contains(low, []byte(`\u`)) {
			t.Skip("it could name a server to dial")
		}
		nc, err := net.Dial("tcp", s.GatewayAddr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = nc.Close() }()
		if err := nc.SetDeadline(time.Now().Add(testkit.Patience)); err != nil {
			t.Fatal(err)
		}
		if greets {
			if _, err := fmt.Fprint(nc, `CONNECT {"gateway":"Z","name":"NZ"}`+"\r\n"+`INFO {"server_id":"NZ","server_name":"z","gateway":"Z","headers":true}`+"\r\n"); err != nil {
				t.Fatal(err)
			}
		}
		ended := make(chan error, 1)
		go func() {
			_, err := io.Copy(io.Discard, nc)
			ended <- err
		}()
		for size := int(step) + 1; len(in) > 0; in = in[min(size, len(in)):] {
			if _, err := nc.Write(in[:min(size, len(in))]); err != nil {
				break // the connection has been closed
			}
		}
		_ = nc.(*net.TCPConn).CloseWrite() // fails if it has been closed
		if err := <-ended; err != nil && !strings.Contains(err.Error(), "reset") {
			t.Errorf("the server does not end the connection: %v", err)
		}
		testkit.Eventually(t, "no gateway is left", func() bool { return s.NumInboundGateways() == 0 })
	})
}
