package storecheck

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"text/tabwriter"

	"dunlin/internal/base/disk"
	"dunlin/internal/base/vault"
	"dunlin/internal/engine/jetstream"
	"dunlin/internal/ops/config"
	"dunlin/internal/ops/output"
)

var errDamaged = errors.New("some data is damaged. A running server repairs streams with replicas from the other servers within hours. For others, restore the folder from a backup, or let them continue without the lost messages: --repair")

// Options are the flags of dunlin check-store.
type Options struct {
	ConfigFile   string // of the server, "" for none
	Dir          string // "" for the store_dir of the configuration
	Repair, JSON bool
}

// Run checks the directory that holds the streams. It returns an error if damage remains.
func Run(ctx context.Context, o *Options, stdout, stderr *os.File) error {
	dir, keys, err := locateStore(o.ConfigFile, o.Dir)
	if err != nil {
		return err
	}
	bar := output.NewProgressBar(stderr)
	found, err := jetstream.Check(ctx, disk.OS, dir, keys, o.Repair, func(read, all int64) {
		bar.Show(uint64(read), uint64(all), fmt.Sprintf("%d of %d MB", read>>20, all>>20))
	})
	bar.Clear()
	if err != nil {
		return err
	}
	if o.JSON {
		err = output.WriteJSON(stdout, found)
	} else {
		err = printChecked(stdout, found)
	}
	if err == nil && found.Damaged() {
		err = errDamaged
	}
	return err
}

// locateStore finds the directory that holds the streams, and the keys to its files.
func locateStore(file, dir string) (string, vault.Keys, error) {
	o := config.New()
	if file != "" {
		var err error
		if o, err = config.Load(file); err != nil {
			return "", vault.Keys{}, err
		}
	}
	if dir == "" {
		var err error
		if dir, err = o.StreamsDir(); err != nil {
			return "", vault.Keys{}, err
		}
	}
	if inner := filepath.Join(dir, "streams"); isDir(inner) {
		dir = inner
	}
	return dir, vault.Keys{Now: o.Streams.Key, Previous: o.Streams.PreviousKey}, nil
}

func isDir(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.IsDir()
}

func printChecked(to io.Writer, found *jetstream.Checked) error {
	t := tabwriter.NewWriter(to, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "ACCOUNT\tSTREAM\tREPLICAS\tMESSAGES\tBYTES\tFIRST\tLAST\tNEWER CHANGES\tSTATE")
	for _, s := range found.Streams {
		state := "ok"
		if len(s.Damage) > 0 {
			state = "damaged"
		} else if len(s.Repaired) > 0 {
			state = "repaired"
		}
		fmt.Fprintf(t, "%s\t%s\t%d\t%d\t%d\t%d\t%d\t%d\t%s\n", s.Account, s.Name, s.Replicas, s.Messages, s.Bytes, s.First, s.Last, s.Changes, state)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	for _, text := range found.Journal {
		fmt.Fprintln(to, text)
	}
	for _, text := range found.Unused {
		fmt.Fprintf(to, "%s; no stream needs it any more\n", text)
	}
	for _, s := range found.Streams {
		for _, text := range s.Damage {
			fmt.Fprintf(to, "Stream %q of account %q: %s\n", s.Name, s.Account, text)
		}
		for _, text := range s.Repaired {
			fmt.Fprintf(to, "Stream %q of account %q is repaired: %s\n", s.Name, s.Account, text)
		}
		for _, name := range s.Aside {
			fmt.Fprintf(to, "Stream %q of account %q: %s is a damaged file that a repair has replaced; delete it when you no longer need it\n", s.Name, s.Account, name)
		}
	}
	return nil
}
