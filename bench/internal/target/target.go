// Package target installs or builds the server programs, and starts a new process for each run.
//
// Owns: installing nats-server, building dunlin, configuration files, starting, pinning, waiting until servers are
// ready, stopping, the ends of logs. Does not own: what is measured, and the load. Concurrency: each Process has one
// owner. The only goroutine waits for the process to end. Invariant: when Stop returns, the process has ended.
package target

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"dunlin/bench/internal/identity"

	"golang.org/x/sys/unix"

	"dunlin/bench/internal/procfs"
)

// redisName is the name of the Redis program in Debian's package.
const redisName = "redis-server"

// NATSVersion is the version of nats-server that is used for comparisons.
const NATSVersion = "2.15.3"

// Program is a server binary.
type Program struct {
	Name    string `json:"name"` // nats-server or dunlin
	Path    string `json:"-"`
	Version string `json:"version"` // as printed by the program
}

// Source says where programs come from. With the zero value, they are installed and built.
type Source struct {
	Cache      string // folder for binaries; "": dunlin-bench in the user's cache folder
	Checkout   string // of dunlin; "": the one that contains the working directory
	NATSServer string // use this nats-server instead of installing it
	Dunlin     string // use this dunlin instead of building it
}

// Get returns the named program, installing or building it if needed.
func (s Source) Get(name string) (Program, error) {
	p := Program{Name: name}
	var err error
	switch name {
	case "nats-server":
		p.Path, err = s.natsServer()
	case "dunlin":
		p.Path, err = s.dunlin()
	case redisName:
		if p.Path, err = exec.LookPath(redisName); err != nil {
			return p, fmt.Errorf("install Debian's %s, or conda-forge's: %w", redisName, err)
		}
	default:
		return p, fmt.Errorf("server %q is not known: say nats-server or dunlin", name)
	}
	if err != nil {
		return p, err
	}
	out, err := exec.Command(p.Path, "--version").Output()
	if err != nil {
		return p, fmt.Errorf("%s --version: %w", p.Path, err)
	}
	p.Version, _, _ = strings.Cut(strings.TrimSpace(string(out)), "\n")
	if version, ok := strings.CutPrefix(p.Version, "Redis server v="); ok {
		version, _, _ = strings.Cut(version, " ")
		p.Version = "Redis " + version
	}
	return p, nil
}

func (s Source) cache() (string, error) {
	dir := s.Cache
	if dir == "" {
		base, err := os.UserCacheDir()
		if err != nil {
			return "", fmt.Errorf("no cache folder (name one with -cache): %w", err)
		}
		dir = filepath.Join(base, "dunlin-bench")
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	return dir, os.MkdirAll(dir, 0o755)
}

func (s Source) natsServer() (string, error) {
	if s.NATSServer != "" {
		return s.NATSServer, nil
	}
	dir, err := s.cache()
	if err != nil {
		return "", err
	}
	dir = filepath.Join(dir, "nats-server-"+NATSVersion)
	path := filepath.Join(dir, "nats-server")
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	cmd := exec.Command("go", "install", "github.com/nats-io/nats-server/v2@v"+NATSVersion)
	cmd.Env = append(os.Environ(), "GOBIN="+dir, "GOFLAGS=")
	cmd.Dir = os.TempDir() // outside any module
	return path, runTool(cmd)
}

func (s Source) dunlin() (string, error) {
	if s.Dunlin != "" {
		return s.Dunlin, nil
	}
	root := s.Checkout
	if root == "" {
		var err error
		if root, err = findCheckout(); err != nil {
			return "", err
		}
	}
	dir, err := s.cache()
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "dunlin")
	cmd := exec.Command("go", "build", "-o", path, "./cmd/dunlin")
	cmd.Dir = root
	return path, runTool(cmd)
}

// findCheckout returns the enclosing folder whose go.mod says "module dunlin".
func findCheckout() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		mod, err := os.ReadFile(filepath.Join(dir, "go.mod"))
		if err == nil {
			if first, _, _ := strings.Cut(string(mod), "\n"); strings.TrimSpace(first) == "module dunlin" {
				return dir, nil
			}
		}
		up := filepath.Dir(dir)
		if up == dir {
			return "", fmt.Errorf("no checkout of dunlin above the working directory: run inside it, or name a binary with -dunlin")
		}
		dir = up
	}
}

func runTool(cmd *exec.Cmd) error {
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", strings.Join(cmd.Args, " "), err, bytes.TrimSpace(out))
	}
	return nil
}

// Revision returns the commit of the checkout, with a mark if there are uncommitted changes. It returns "" if git
// fails.
func (s Source) Revision() string {
	root := s.Checkout
	if root == "" {
		root, _ = findCheckout()
	}
	out, err := exec.Command("git", "-C", root, "describe", "--always", "--dirty", "--exclude=*").Output()
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(out))
}

// Setting contains the options of a server for a run.
type Setting struct {
	Core        int              // the core to use; -1: any
	Processors  int              // GOMAXPROCS; 0: the server's default
	Permissions bool             // clients use a user with permissions
	Identity    *identity.Issuer // creates the clients' users; nil: none
	Shared      bool             // two accounts: that of Importer imports everything from that of User
	Accounts    int              // number of accounts with one user each
	TLS         bool
	WebSocket   bool // accept WebSocket
	Profile     bool // open the profiling port
	// Compression is the mode for routes, as in the configuration. "" means the server's default.
	Compression  string
	SecureRoutes bool // TLS between the nodes
	OpenGateway  bool // the only cluster has gateways
	Clusters     int  // number of clusters, connected by gateways, to which the nodes are assigned in turn; 0 or 1: one
	Edge         bool // the first node is a hub, and the others are leaf nodes
	Apart        bool // leaf nodes expect the hub at Path, where the load must listen
	Streams      bool // JetStream
	Encrypted    bool // encrypt the files of streams
	Synced       bool // sync before acknowledging, as Dunlin always does
}

// User is the user name with Permissions or Shared. Importer has the same password.
const (
	User     = "bench"
	Importer = "importer"
	Password = "bench-password"
)

// Process is a running server.
type Process struct {
	Addr    string // for clients
	PID     int
	Profile string // base URL of the profiling port; "": none
	CertPEM []byte // certificate that TLS clients must trust
	Web     string // address for WebSocket; "": none

	program Program
	conf    string
	core    int
	procs   int       // Setting.Processors
	cmd     *exec.Cmd // nil while it is not running
	dir     string
	done    chan struct{}
	err     error
}

const (
	startTimeout = time.Minute // for a start with millions of messages
	stopTimeout  = 5 * time.Second
)

// Redis reports whether this is a Redis server.
func (s *Process) Redis() bool { return s.program.Name == redisName }

// Start starts the program, with its own folder for configuration and log.
func (p Program) Start(set Setting) (*Process, error) { return p.start(set, nil) }

func (p Program) start(set Setting, m *membership) (*Process, error) {
	dir, err := os.MkdirTemp("", "dunlin-bench-")
	if err != nil {
		return nil, err
	}
	s := &Process{dir: dir, program: p, core: set.Core, procs: set.Processors}
	err = s.prepare(set, m)
	if err == nil {
		err = s.launch()
	}
	if err != nil {
		log := s.LogTail()
		s.Stop()
		return nil, fmt.Errorf("starting %s: %w%s", p.Name, err, log)
	}
	return s, nil
}

// prepare writes the configuration.
func (s *Process) prepare(set Setting, m *membership) error {
	port, err := freePort()
	if err != nil {
		return err
	}
	s.Addr = net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	s.conf, err = s.configure(port, set, m)
	return err
}

// launch starts the process and waits until it accepts clients. Its output is appended to the log.
func (s *Process) launch() error {
	log, err := os.OpenFile(filepath.Join(s.dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	s.cmd = exec.Command(s.program.Path, "-c", s.conf)
	if s.Redis() {
		s.cmd = exec.Command(s.program.Path, s.conf)
	}
	s.cmd.Stdout, s.cmd.Stderr = log, log
	s.cmd.Env = cleanEnv(os.Environ())
	if s.procs > 0 {
		s.cmd.Env = append(s.cmd.Env, fmt.Sprintf("GOMAXPROCS=%d", s.procs))
	}
	// An unpinned server must be assigned to all cores explicitly, because it would inherit the affinity of the
	// generator.
	cores := strconv.Itoa(s.core)
	if s.core < 0 {
		cores = "0-" + strconv.Itoa(procfs.Cores()-1)
	}
	s.cmd.Args = append([]string{"taskset", "-c", cores}, s.cmd.Args...)
	if s.cmd.Path, err = exec.LookPath("taskset"); err != nil {
		s.cmd = nil
		return fmt.Errorf("pinning needs taskset (util-linux): %w", err)
	}
	// If the generator is killed, its servers must end too.
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := s.cmd.Start(); err != nil {
		s.cmd = nil
		return err
	}
	s.PID = s.cmd.Process.Pid
	cmd, done := s.cmd, make(chan struct{})
	s.done = done
	go func() { // ends with the process, which Stop ends
		s.err = cmd.Wait()
		close(done)
	}()
	return s.ready()
}

// cleanEnv removes variables that would tune the runtime of only one server.
func cleanEnv(env []string) []string {
	var out []string
	for _, e := range env {
		key, _, _ := strings.Cut(e, "=")
		switch key {
		case "GOGC", "GOMEMLIMIT", "GOMAXPROCS", "GODEBUG":
		default:
			out = append(out, e)
		}
	}
	return out
}

// These ports are below the range for outgoing connections, on Linux and other systems. If the system chose the ports,
// a route of the cluster that has just been started would sometimes use one of them.
const (
	portsFrom = 15000
	portsTo   = 30000
)

// tried is the number of ports tried so far. It ensures that none is returned twice in a row.
var tried atomic.Uint32

var firstPort = rand.Uint32N(portsTo - portsFrom)

// freePort returns a port that nobody is listening on. If another program takes it before the server does, the server
// fails to start and reports that.
func freePort() (int, error) {
	const tries = 100
	var err error
	for range tries {
		port := portsFrom + (firstPort+tried.Add(1))%(portsTo-portsFrom)
		var l net.Listener
		if l, err = net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(int(port)))); err == nil {
			return int(port), l.Close()
		}
	}
	return 0, fmt.Errorf("no free port found in %d tries, last: %w", tries, err)
}

// ready waits until the server accepts clients.
func (s *Process) ready() error {
	deadline := time.Now().Add(startTimeout)
	for {
		select {
		case <-s.done:
			return fmt.Errorf("it ended at once: %v", s.err)
		default:
		}
		conn, err := net.DialTimeout("tcp", s.Addr, time.Second)
		if err == nil {
			conn.SetDeadline(time.Now().Add(time.Second))
			if s.Redis() {
				fmt.Fprint(conn, "PING\r\n") // Redis sends nothing by itself
			}
			var b [5]byte
			_, err = conn.Read(b[:])
			conn.Close()
			if err == nil {
				return nil
			}
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("no greeting at %s within %v: %w", s.Addr, startTimeout, err)
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// Stop ends the process and removes its folder. It may be called more than once.
func (s *Process) Stop() {
	if s.cmd != nil {
		s.cmd.Process.Signal(unix.SIGTERM)
		select {
		case <-s.done:
		case <-time.After(stopTimeout):
			s.cmd.Process.Kill()
			<-s.done
		}
		s.cmd = nil
	}
	os.RemoveAll(s.dir)
}

// LogTail returns the end of the server's output, for an error message.
func (s *Process) LogTail() string {
	const tail = 2000
	b, err := os.ReadFile(filepath.Join(s.dir, "log"))
	if err != nil || len(b) == 0 {
		return ""
	}
	b = b[max(0, len(b)-tail):]
	return "\nits log ends:\n" + string(bytes.TrimSpace(b))
}
