package main

import (
	"fmt"
	"io"
	"log/slog"
	"runtime"

	"dunlin/internal/base/version"
	"dunlin/internal/ops/config"
	"dunlin/internal/ops/dev"
	"dunlin/internal/ops/output"
)

// logBanner logs the versions, the name and the configuration file. The server itself logs its addresses and any
// warnings about the configuration.
func logBanner(log *slog.Logger, name, id string, opts *config.Options) {
	commit := version.Commit()
	if commit == "" {
		commit = "not recorded"
	}
	log.Info("Starting dunlin")
	log.Info(fmt.Sprintf("  Version:  %s (NATS %s)", version.Dunlin, version.NATS))
	log.Info("  Git:      " + commit)
	log.Debug("  Go build: " + runtime.Version())
	if opts.Cluster.Enabled() && opts.Cluster.Name != "" { // otherwise the server makes one up and logs it
		log.Info("  Cluster:  " + opts.Cluster.Name)
	}
	log.Info("  Name:     " + name)
	log.Info("  ID:       " + id)
	if opts.ConfigFile != "" {
		log.Info(fmt.Sprintf("Using configuration file: %s (%s)", opts.ConfigFile, opts.ConfigDigest))
	}
}

// printFirstSteps greets a user who has started a server by hand.
func printFirstSteps(w io.Writer, url string, i output.Ink) error {
	_, err := fmt.Fprintf(w, `
%s  Any NATS client can connect to %s
%s
Ctrl-C stops the server; dunlin -h shows what else it can do.

`, i.Heading("It runs."), i.Value(url), dev.FirstSteps(url, i))
	return err
}
