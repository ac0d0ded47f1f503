package main

import (
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"dunlin/internal/ops/dev"
	"dunlin/internal/testkit"
)

// childrenOf returns the processes that a program has started.
func childrenOf(t *testing.T, pid int) (pids []int) {
	t.Helper()
	files, err := filepath.Glob("/proc/" + strconv.Itoa(pid) + "/task/*/children")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		text, _ := os.ReadFile(file) // the thread may have ended
		for _, word := range strings.Fields(string(text)) {
			child, err := strconv.Atoi(word)
			if err != nil {
				t.Fatal(err)
			}
			pids = append(pids, child)
		}
	}
	return pids
}

// newNode waits until the program runs a node that is not among the processes in before, and returns its process.
func newNode(t *testing.T, parent int, before []int) (node int) {
	t.Helper()
	testkit.Eventually(t, "a new node", func() bool {
		for _, node = range childrenOf(t, parent) {
			args, _ := os.ReadFile("/proc/" + strconv.Itoa(node) + "/cmdline") // the process may have ended
			if !slices.Contains(before, node) && strings.Contains(string(args), dev.NodeCommand) {
				return true
			}
		}
		return false
	})
	return node
}

// freezeAtStart restarts n2, freezes it before it is ready, and returns its process. If n2 already listens when the
// signal arrives, it is too late, and n2 is restarted again.
func freezeAtStart(k *keyboard, parent int) (node int) {
	t := k.t
	t.Helper()
	testkit.Eventually(t, "n2 is frozen before it is ready", func() bool {
		address := k.until(`n2 +running .* nats://(\S+?)\x1b`)[0]
		k.types("stop n2")
		k.until(`n2 +stopped`)
		before := childrenOf(t, parent)
		k.types("restart n2")
		node = newNode(t, parent, before)
		if err := syscall.Kill(node, syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return true
		}
		if err := errors.Join(conn.Close(), syscall.Kill(node, syscall.SIGCONT)); err != nil {
			t.Fatal(err)
		}
		return false
	})
	return node
}

// TestDevEndsWithASecondCtrlC: the first one waits for the current command, here the restart of a frozen server.
func TestDevEndsWithASecondCtrlC(t *testing.T) {
	screen, tty := openTerminal(t)
	cmd := command("dev", "-p", "-1", "--nodes", "2")
	cmd.Env = append(cmd.Env, "TERM=xterm", "NO_COLOR=1", "XDG_DATA_HOME="+t.TempDir())
	cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	tty.Close()
	k := &keyboard{t: t, screen: screen}
	hangs := freezeAtStart(k, cmd.Process.Pid)
	var servers []unix.PollFd
	for _, pid := range childrenOf(t, cmd.Process.Pid) {
		fd, err := unix.PidfdOpen(pid, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer unix.Close(fd)
		servers = append(servers, unix.PollFd{Fd: int32(fd), Events: unix.POLLIN})
	}
	k.until(`n2 +starting`)
	// The end of the output does not show that the program has ended: the terminal may keep echoing what is typed.
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	go func() { _, _ = io.Copy(io.Discard, screen) }()
	testkit.Eventually(t, "the program ends", func() bool {
		if len(ended) > 0 {
			return true
		}
		_, _ = screen.WriteString("\x03") // first a key, then a signal; this may fail once the program has ended
		return false
	})
	var exit *exec.ExitError
	if err := <-ended; !errors.As(err, &exit) || exit.Sys().(syscall.WaitStatus).Signal() != syscall.SIGINT {
		t.Errorf("the program ended with %v, not with Ctrl-C", err)
	}
	if err := syscall.Kill(hangs, syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	for i := range servers { // they notice that the program has ended, and end too
		if n, err := unix.Poll(servers[i:i+1], int(patience.Milliseconds())); n != 1 {
			t.Errorf("a server goes on without the program: %v", err)
		}
	}
}
