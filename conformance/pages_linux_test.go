package conformance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A block is a fenced part of a page. Shell blocks are executed as a reader would. If the first line contains
// "background", the command continues to run, as if the reader had left it running in another terminal. The next block
// then waits until the monitoring ports named in that line report health. If none are named, it waits until the command
// has printed something. A text block contains lines of the expected output of the previous shell block; "…" stands for
// any text.
type block struct {
	line       int
	language   string
	attributes []string
	text       string
}

var fence = regexp.MustCompile("(?ms)^```([^\n]*)\n(.*?)^```$")

func blocksOf(page string) (blocks []block) {
	for _, at := range fence.FindAllStringSubmatchIndex(page, -1) {
		b := block{line: 1 + strings.Count(page[:at[0]], "\n"), text: page[at[4]:at[5]]}
		if words := strings.Fields(page[at[2]:at[3]]); len(words) > 0 {
			b.language, b.attributes = words[0], words[1:]
		}
		blocks = append(blocks, b)
	}
	return blocks
}

// shellScript runs the blocks in one shell, which exits at the first failed command. The output of each block goes to a
// file named after its line number.
func shellScript(blocks []block) string {
	var b strings.Builder
	b.WriteString(`set -eo pipefail
healthy() {
  until { exec 3<>/dev/tcp/127.0.0.1/$1 && printf 'GET /healthz HTTP/1.0\r\n\r\n' >&3 && head -n 1 <&3 | grep -q ' 200 '; } 2>/dev/null; do sleep 0.05; done
}
`)
	for _, block := range blocks {
		if block.language != "sh" {
			continue
		}
		out := fmt.Sprintf("$OUT/%d", block.line)
		if len(block.attributes) == 0 || block.attributes[0] != "background" {
			fmt.Fprintf(&b, "{\n%s} >%s 2>&1 </dev/null\n", block.text, out)
			continue
		}
		fmt.Fprintf(&b, "( %s) >%s 2>&1 </dev/null &\n", block.text, out)
		if len(block.attributes) == 1 {
			fmt.Fprintf(&b, "until [ -s %s ]; do sleep 0.05; done\n", out)
		}
		for _, port := range block.attributes[1:] {
			fmt.Fprintf(&b, "healthy %s\n", port)
		}
	}
	return b.String()
}

// TestPages runs all commands in the pages for new users. Each page has its own network, in which all ports are free,
// and a folder with the files of the checkout.
func TestPages(t *testing.T) {
	long(t, "it needs a network namespace")
	if os.Getuid() != 0 {
		board.skipped("commands of the documentation", "a network for them needs root")
		t.Skip("a network of its own needs root")
	}
	tools := t.TempDir()
	must(t, os.Symlink(have(t, binary).Path, filepath.Join(tools, "dunlin")))
	must(t, os.Symlink(have(t, cli).Path, filepath.Join(tools, "nats")))
	for _, name := range []string{"quickstart.md", "recipes.md"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			page, err := os.ReadFile("../docs/" + name)
			must(t, err)
			follows(t, blocksOf(string(page)), tools)
		})
	}
}

func follows(t *testing.T, blocks []block, tools string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 12*time.Minute) // make run may have to compile, which takes long on a busy machine
	defer cancel()
	dir, out := t.TempDir(), t.TempDir()
	files, err := filepath.Glob("../*")
	must(t, err)
	for _, file := range files {
		whole, err := filepath.Abs(file)
		must(t, err)
		if name := filepath.Base(file); name != "bin" && name != "dist" {
			must(t, os.Symlink(whole, filepath.Join(dir, name)))
		}
	}
	caches, err := exec.Command("go", "env", "GOCACHE", "GOMODCACHE").Output()
	must(t, err)
	cache := strings.Fields(string(caches))
	cmd := exec.CommandContext(ctx, "bash", "-c", shellScript(blocks))
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), "HOME="+t.TempDir(), "XDG_CONFIG_HOME=", "XDG_DATA_HOME=", "NO_COLOR=1", "OUT="+out,
		"PATH="+tools+":"+os.Getenv("PATH"), "GOCACHE="+cache[0], "GOMODCACHE="+cache[1])
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	var log bytes.Buffer
	cmd.Stderr = &log
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second
	must(t, inOwnNetwork(cmd.Start))
	failed := cmd.Wait()
	if err := syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) { // background commands
		t.Error(err)
	}
	if failed != nil && !errors.Is(failed, exec.ErrWaitDelay) {
		t.Errorf("the commands end with: %v\n%s", failed, log.String())
	}
	shell, ran := "", 0
	for _, b := range blocks {
		switch b.language {
		case "sh":
			ran++
			text, err := os.ReadFile(filepath.Join(out, fmt.Sprint(b.line)))
			if err != nil {
				t.Fatalf("line %d did not run, since the commands before it failed:\n%s", b.line, shell)
			}
			shell = string(text)
		case "text":
			for line := range strings.Lines(b.text) {
				pattern := strings.ReplaceAll(regexp.QuoteMeta(strings.TrimSpace(line)), "…", ".*")
				if !regexp.MustCompile(pattern).MatchString(shell) {
					t.Errorf("line %d: %q is missing in:\n%s", b.line, line, shell)
				}
			}
		}
	}
	if ran < 5 {
		t.Errorf("only %d blocks ran", ran)
	}
}

// inOwnNetwork calls start in a new network that only has a loopback interface. Processes started there remain in it.
func inOwnNetwork(start func() error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // and never unlocks it: the thread ends with the goroutine
		result <- func() error {
			if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
				return fmt.Errorf("make a network: %w", err)
			}
			socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
			if err != nil {
				return fmt.Errorf("configure the loopback interface: %w", err)
			}
			defer unix.Close(socket)
			loopback, err := unix.NewIfreq("lo")
			if err != nil {
				return fmt.Errorf("configure the loopback interface: %w", err)
			}
			loopback.SetUint16(unix.IFF_UP)
			if err := unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, loopback); err != nil {
				return fmt.Errorf("configure the loopback interface: %w", err)
			}
			return start()
		}()
	}()
	return <-result
}
