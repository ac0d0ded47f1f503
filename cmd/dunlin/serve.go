package main

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"runtime/debug"
	"syscall"

	"dunlin/internal/base/loglevel"
	"dunlin/internal/base/task"
	"dunlin/internal/ops/config"
	"dunlin/internal/ops/logging"
	"dunlin/internal/ops/output"
	"dunlin/internal/ops/process"
	"dunlin/server"
)

// errLogged ends the program with exit code 1 after the reason has been logged, so that it is not printed again.
var errLogged = errors.New("")

// errAddressInUse is WSAEADDRINUSE, which Windows returns if a port is taken.
const errAddressInUse = syscall.Errno(10048)

// daemon is the running program: a server, its log, and the files that help other programs find it.
type daemon struct {
	flags  *config.Flags // to read the configuration again in the same way
	server *server.Server
	log    *logging.Logging
	logger *slog.Logger
	files  process.Files
	// started is closed once Start has returned. Signals are accepted from the first moment, but must wait until there
	// is a server to act on.
	started chan struct{}
}

// serve runs a server until a signal or lame duck mode ends it.
func serve(flags *config.Flags, stderr *os.File) error {
	collectAgain := collectLess()
	opts, err := load(flags, true)
	if err != nil {
		return err
	}
	log, err := logging.Open(logOptions(opts))
	if err != nil {
		return err
	}
	d := &daemon{flags: flags, log: log, logger: log.Logger(), started: make(chan struct{})}
	d.server, err = server.New(opts, server.WithLogger(d.logger), server.WholeProcess(), server.WithReload(d.Reload))
	collectAgain()
	if err == nil {
		err = d.run(opts, stderr)
	}
	return errors.Join(err, log.Close())
}

// collectLess has the runtime collect less garbage until the returned function is called. Most of what is made of a configuration
// stays, so that a collection takes longer than it is worth. $GOGC has priority.
func collectLess() (again func()) {
	if os.Getenv("GOGC") != "" {
		return func() {}
	}
	const percent = 1000
	before := debug.SetGCPercent(percent)
	return func() { debug.SetGCPercent(before) }
}

func (d *daemon) run(opts *config.Options, stderr *os.File) (err error) {
	logBanner(d.logger, d.server.Name(), d.server.ID(), opts)

	defer d.removeFiles() // after the last signal, which may be a reload that moves them
	signals := task.NewGroup(program)
	defer signals.Close()
	handler := process.Handler{Target: d, ReopenLog: d.log.Reopen, Logger: d.logger, Group: signals}
	handler.Handle()

	err = d.files.WritePID(opts.PidFile)
	if err == nil {
		err = d.server.Start()
	}
	if err == nil {
		d.writePorts(opts)
	}
	close(d.started)
	if err != nil {
		return d.fatal(err)
	}
	if startedByHand(opts) && logging.IsTerminal(stderr) {
		if err := printFirstSteps(stderr, d.server.ClientURL(), output.InkFor(stderr)); err != nil {
			return err
		}
	}
	d.server.WaitForShutdown()
	return nil
}

// fatal logs why the program ends. If a port is taken, the message has the words that tools look for.
func (d *daemon) fatal(err error) error {
	text := err.Error()
	var op *net.OpError
	if errors.As(err, &op) && op.Op == "listen" {
		text = "Error listening on port: " + text
		if errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, errAddressInUse) {
			text += "; another program uses this port: stop it, or choose another port (-p for clients, -m for monitoring)"
		}
	}
	d.logger.Log(context.Background(), loglevel.Fatal, text)
	return errLogged
}

// Reload reads the configuration again, flags included, and applies all of it or none.
func (d *daemon) Reload() error {
	<-d.started
	if d.flags.ConfigFile == "" {
		return process.ErrNothingToReload
	}
	opts, err := load(d.flags, false)
	if err != nil {
		return err
	}
	change, err := d.log.Prepare(logOptions(opts))
	if err != nil {
		return err
	}
	if err := d.server.ReloadOptions(opts); err != nil {
		return errors.Join(err, change.Discard())
	}
	if err := change.Commit(); err != nil {
		d.logger.Warn("Error closing the previous log: " + err.Error())
	}
	d.applied(opts)
	return nil
}

// applied does what remains after a new configuration has taken effect. Failures are logged and do not undo it.
func (d *daemon) applied(opts *config.Options) {
	if err := d.files.WritePID(opts.PidFile); err != nil {
		d.logger.Error(err.Error())
	}
	d.writePorts(opts)
}

func (d *daemon) LameDuck() {
	<-d.started
	d.server.LameDuckShutdown()
}

func (d *daemon) Shutdown() {
	<-d.started
	d.server.Shutdown()
}

// writePorts only logs a failure: a working server should not stop because of a file that helps others find it.
func (d *daemon) writePorts(opts *config.Options) {
	client, monitor := "nats", "http"
	if opts.TLS != nil {
		client = "tls"
	}
	if opts.HTTPSPort != 0 {
		monitor = "https"
	}
	web := "ws"
	if opts.WebSocket.TLS != nil {
		web = "wss"
	}
	ports := process.Ports{
		NATS:       process.URLs(client, d.server.Addr()),
		Monitoring: process.URLs(monitor, d.server.MonitorAddr()),
		Cluster:    process.URLs("nats", d.server.ClusterAddr()),
		Profile:    process.URLs("http", d.server.ProfileAddr()),
		WebSocket:  process.URLs(web, d.server.WebSocketAddr()),
	}
	if err := d.files.WritePorts(opts.PortsFileDir, &ports); err != nil {
		d.logger.Error(err.Error())
	}
}

func (d *daemon) removeFiles() {
	if err := d.files.Remove(); err != nil {
		d.logger.Error(err.Error())
	}
}
