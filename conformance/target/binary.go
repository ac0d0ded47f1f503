package target

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
)

// The versions of the other programs.
const (
	ReferenceVersion = "2.15.3"
	referenceModule  = "github.com/nats-io/nats-server/v2@v" + ReferenceVersion
	cliModule        = "github.com/nats-io/natscli/nats@v0.5.1"
	nscModule        = "github.com/nats-io/nsc/v2@v2.15.0"
)

// Servers of these commits are in use, and upgrades from them are tested: clusters, and servers with streams. Each
// release adds its own.
const (
	LastRelease = "d39df9670a1166d3b14469a1dd6b862e67fbb7c5"
	LastStreams = "d39df9670a1166d3b14469a1dd6b862e67fbb7c5"
)

// Binary is a server or tool that can be run.
type Binary struct {
	Path string
	Name string // shown to people: "dunlin", "nats-server"
}

// CacheDir returns the folder for installed programs, which is kept between runs.
func CacheDir() (string, error) {
	dir := os.Getenv("CONFORMANCE_CACHE")
	if dir == "" {
		base, err := os.UserCacheDir()
		if err != nil {
			return "", fmt.Errorf("no cache folder, set CONFORMANCE_CACHE: %w", err)
		}
		dir = filepath.Join(base, "dunlin-conformance")
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", fmt.Errorf("cache folder: %w", err)
	}
	return dir, nil
}

// Reference returns the real nats-server: $NATS_SERVER_BIN, or the version above, installed into the cache.
func Reference(ctx context.Context) (Binary, error) {
	if path := os.Getenv("NATS_SERVER_BIN"); path != "" {
		return Binary{Path: path, Name: "nats-server"}, nil
	}
	path, err := install(ctx, referenceModule, "nats-server")
	return Binary{Path: path, Name: "nats-server"}, err
}

// CLI returns the nats command line tool: $NATS_BIN, or the version above, installed into the cache.
func CLI(ctx context.Context) (Binary, error) {
	if path := os.Getenv("NATS_BIN"); path != "" {
		return Binary{Path: path, Name: "nats"}, nil
	}
	path, err := install(ctx, cliModule, "nats")
	return Binary{Path: path, Name: "nats"}, err
}

// NSC returns the tool for operator mode: $NSC_BIN, or the version above, installed into the cache.
func NSC(ctx context.Context) (Binary, error) {
	if path := os.Getenv("NSC_BIN"); path != "" {
		return Binary{Path: path, Name: "nsc"}, nil
	}
	path, err := install(ctx, nscModule, "nsc")
	return Binary{Path: path, Name: "nsc"}, err
}

// install runs "go install" once for each version. The version is part of the folder's name.
func install(ctx context.Context, module, name string) (string, error) {
	cache, err := CacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, strings.NewReplacer("/", "_", "@", "_").Replace(module))
	path := filepath.Join(dir, name)
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	cmd := exec.CommandContext(ctx, "go", "install", module)
	cmd.Dir = cache // outside this module, so that its go.mod has no influence
	cmd.Env = append(os.Environ(), "GOBIN="+dir, "GOFLAGS=-trimpath")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("go install %s: %w\n%s", module, err, out)
	}
	return path, nil
}

// Dunlin returns the server under test: $DUNLIN_BIN, or built from the checkout that contains this module.
func Dunlin(ctx context.Context) (Binary, error) {
	if path := os.Getenv("DUNLIN_BIN"); path != "" {
		abs, err := filepath.Abs(path)
		return Binary{Path: abs, Name: "dunlin"}, err
	}
	root, err := checkout()
	if err != nil {
		return Binary{}, err
	}
	cache, err := CacheDir()
	if err != nil {
		return Binary{}, err
	}
	// Each checkout has its own file, because two of them may be tested at the same time.
	path := filepath.Join(cache, fmt.Sprintf("dunlin-%x", crc32.ChecksumIEEE([]byte(root))))
	return Binary{Path: path, Name: "dunlin"}, build(ctx, root, path)
}

// build builds the server from the checkout at root. It exits at any panic, so that no test can overlook one.
func build(ctx context.Context, root, path string) error {
	cmd := exec.CommandContext(ctx, "go", "build", "-ldflags=-X dunlin/internal/base/task.tested=yes", "-o", path, "./cmd/dunlin")
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build the server in %s: %w\n%s", root, err, out)
	}
	return nil
}

// ErrNoHistory says that the checkout does not contain the commit of a release.
var ErrNoHistory = errors.New("a server of a release cannot be built: its commit is not in this clone (git fetch --unshallow gets it)")

var building sync.Mutex

// Released returns Dunlin at the given commit, built from the history of the checkout.
func Released(ctx context.Context, commit string) (Binary, error) {
	building.Lock()
	defer building.Unlock()
	root, err := checkout()
	if err != nil {
		return Binary{}, err
	}
	cache, err := CacheDir()
	if err != nil {
		return Binary{}, err
	}
	b := Binary{Path: filepath.Join(cache, "dunlin-"+commit), Name: "dunlin of " + commit[:7]}
	if _, err := os.Stat(b.Path); err == nil {
		return b, nil
	}
	if err := exec.CommandContext(ctx, "git", "-C", root, "cat-file", "-e", commit).Run(); err != nil {
		return b, ErrNoHistory
	}
	dir, err := os.MkdirTemp(cache, "release")
	if err != nil {
		return b, err
	}
	defer os.RemoveAll(dir)
	tree := filepath.Join(dir, "tree.tar")
	for _, args := range [][]string{
		{"git", "-C", root, "archive", "-o", tree, commit, "go.mod", "go.sum", "cmd", "internal", "server"},
		{"tar", "-xf", tree, "-C", dir},
	} {
		if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
			return b, fmt.Errorf("take %s out of the history: %s: %w\n%s", commit[:7], args[0], err, out)
		}
	}
	made := filepath.Join(dir, "dunlin")
	if err := build(ctx, dir, made); err != nil {
		return b, err
	}
	return b, os.Rename(made, b.Path) // so that the file is always complete
}

// checkout finds the enclosing folder whose go.mod is that of the server.
func checkout() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", fmt.Errorf("find the checkout: %w", err)
	}
	for {
		data, err := os.ReadFile(filepath.Join(dir, "go.mod"))
		if err == nil && strings.HasPrefix(string(data), "module dunlin\n") {
			return dir, nil
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			return "", fmt.Errorf("no checkout of the server above the working folder: set DUNLIN_BIN")
		}
		dir = parent
	}
}
