package server

import (
	"crypto/tls"
	"fmt"
	"net"
	"runtime"
	"strconv"
	"sync"

	"dunlin/internal/base/task"
	"dunlin/internal/base/tlsconf"
	"dunlin/internal/ops/monitor"
	"dunlin/internal/proto/sysapi"
)

// web holds the listeners for monitoring and profiles.
type web struct {
	group *task.Group // needs no lock: Shutdown waits for Start

	mu      sync.Mutex // never held while logging, because the log's handler may ask for the addresses
	monitor net.Listener
	profile net.Listener
}

// startMonitoring serves monitoring pages and profiles.
func (s *Server) startMonitoring(opts *Options) error {
	w := &s.web
	w.group = s.group.Child("web")
	if opts.ProfBlockRate != 0 {
		runtime.SetBlockProfileRate(opts.ProfBlockRate)
	}
	if opts.HTTPPort != 0 || opts.HTTPSPort != 0 {
		if err := w.startMonitor(s, opts); err != nil {
			return err
		}
	}
	if opts.ProfPort != 0 {
		addr := net.JoinHostPort(opts.Host, strconv.Itoa(max(opts.ProfPort, 0)))
		l, err := net.Listen("tcp", addr)
		if err != nil {
			return fmt.Errorf("listen for profiling on %s: %w", addr, err)
		}
		w.set(&w.profile, l)
		s.log.Info("profiling port: " + where(opts.Host, l.Addr()))
		monitor.ServeProfile(w.group, l, s.log)
	}
	return nil
}

// reloadProfiling sets the rate of block profiles, which applies to the whole process.
func reloadProfiling(old, now *Options) {
	if now.ProfBlockRate != old.ProfBlockRate {
		runtime.SetBlockProfileRate(now.ProfBlockRate)
	}
}

func (w *web) startMonitor(s *Server, opts *Options) error {
	var tlsCfg *tls.Config
	port, scheme := opts.HTTPPort, "http"
	if opts.HTTPSPort != 0 {
		port, scheme = opts.HTTPSPort, "https"
		var err error
		if tlsCfg, err = tlsconf.Build(opts.TLS); err != nil {
			return fmt.Errorf("https monitoring: %w", err)
		}
		// Connections use the certificate of the last reload.
		tlsCfg.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) { return latest(s.cfg.Load().TLS, hello) }
	}
	host := opts.HTTPHost
	if host == "" {
		host = opts.Host
	}
	addr := net.JoinHostPort(host, strconv.Itoa(max(port, 0)))
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return fmt.Errorf("listen for monitoring on %s: %w", addr, err)
	}
	w.set(&w.monitor, l)
	s.log.Info("Starting " + scheme + " monitor on " + where(host, l.Addr()))
	monitor.Serve(w.group, l, s.pages, tlsCfg, s.log)
	return nil
}

// latest returns the configuration that cfg has for one connection.
func latest(cfg *tls.Config, hello *tls.ClientHelloInfo) (*tls.Config, error) {
	if cfg.GetConfigForClient != nil {
		return cfg.GetConfigForClient(hello)
	}
	return cfg, nil
}

func (w *web) stop() {
	if w.group != nil {
		w.group.Close()
	}
	w.set(&w.monitor, nil)
	w.set(&w.profile, nil)
}

func (w *web) set(which *net.Listener, l net.Listener) {
	w.mu.Lock()
	defer w.mu.Unlock()
	*which = l
}

func (w *web) monitorAddr() net.Addr { return w.addr(&w.monitor) }
func (w *web) profileAddr() net.Addr { return w.addr(&w.profile) }

func (w *web) addr(l *net.Listener) net.Addr {
	w.mu.Lock()
	defer w.mu.Unlock()
	if *l == nil {
		return nil
	}
	return (*l).Addr()
}

func reportMonitoring(o *Options, v *sysapi.Varz) {
	v.HTTPHost, v.HTTPPort, v.HTTPSPort, v.HTTPBasePath = o.HTTPHost, o.HTTPPort, o.HTTPSPort, o.HTTPBasePath
}
