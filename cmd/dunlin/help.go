package main

import (
	"fmt"
	"io"
	"os"
	"strings"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/ops/output"
)

// flagHelp is one line of the help.
type flagHelp struct {
	names string // "-p, --port"
	value string // "<port>", "" for a switch
	text  string
}

type section struct {
	title string
	flags []flagHelp
}

// sections are all flags of the server. A test compares them with those that are accepted.
var sections = []section{
	{"Server", []flagHelp{
		{"-a, --addr, --net", "<host>", "Listen for clients on this address (default: all)"},
		{"-p, --port", "<port>", "Listen for clients on this port (default: 4222, -1: any free port)"},
		{"-n, --name, --server_name", "<name>", "Name of the server (default: its id)"},
		{"-c, --config", "<file>", "Configuration file; flags override it"},
		{"-t", "", "Check the configuration file and exit"},
		{"--test_reload", "<file>", "With -t: also check whether a reload can change to this file;\nthe exit code is 3 if that takes a restart"},
		{"-P, --pid", "<file>", "Write the process id to this file"},
		{"--ports_file_dir", "<dir>", "Write dunlin_<pid>.ports, with all URLs, to this directory"},
		{"--client_advertise", "<host:port>", "Address that clients are told to connect to"},
		{"-sl, --signal", "<signal>[=<pid>]", "Signal a running server: reload, reopen (log), ldm (lame duck),\nterm, quit or stop (kill). <pid> may be a process id, the start of\nseveral (12*), a pid file, or a pattern for pid files"},
	}},
	{"Monitoring", []flagHelp{
		{"-m, --http_port", "<port>", "Answer monitoring requests (/varz, /connz, /metrics, ...) over HTTP"},
		{"-ms, --https_port", "<port>", "The same over HTTPS"},
		{"--profile", "<port>", "Serve Go profiles (net/http/pprof)"},
	}},
	{"Logging", []flagHelp{
		{"-l, --log", "<file>", "Log to this file instead of standard error"},
		{"--log_size_limit", "<bytes>", "Rotate the log file when it exceeds this size (default: never)"},
		{"-T, --logtime", "", "Start each line with the time (default: true)"},
		{"--logtime_utc", "", "Log the time in UTC instead of local time"},
		{"-s, --syslog", "", "Log to the local syslog"},
		{"-r, --remote_syslog", "<url>", "Log to a remote syslog, udp://host:514 or tcp://host:514"},
		{"-D, --debug", "", "Log details for debugging"},
		{"-V, --trace", "", "Log the raw protocol"},
		{"-VV", "", "Log the raw protocol, including the system account's"},
		{"-DV", "", "-D and -V"},
		{"-DVV", "", "-D and -VV"},
		{"--max_traced_msg_len", "<bytes>", "How much of a payload to log (default: all of it)"},
	}},
	{"Authentication", []flagHelp{
		{"--user", "<name>", "User name that clients must log in with"},
		{"--pass", "<password>", "Password of that user"},
		{"--auth", "<token>", "Token that clients must send"},
	}},
	{"TLS", []flagHelp{
		{"--tls", "", "Require TLS"},
		{"--tlscert", "<file>", "Certificate of the server"},
		{"--tlskey", "<file>", "Key of that certificate"},
		{"--tlsverify", "", "Require TLS, and a certificate from each client;\n--tlsverify=optional also accepts clients without one"},
		{"--tlscacert", "<file>", "CA certificates to check client certificates with"},
	}},
	{"JetStream", []flagHelp{
		{"-js, --jetstream", "", "Store messages in streams"},
		{"-sd, --store_dir", "<dir>", "Store streams in this directory"},
	}},
	{"Cluster", []flagHelp{
		{"--routes", "<url,url>", "Servers to connect to"},
		{"--cluster, --cluster_listen", "<url>", "Listen for other servers, nats://host:port"},
		{"--cluster_name", "<name>", "Name of the cluster"},
		{"--cluster_advertise", "<host:port>", "Address that other servers are told to connect to"},
		{"--no_advertise", "", "Do not tell clients about other servers"},
		{"--connect_retries", "<number>", "How often to try to reach a server learned from others"},
	}},
	{"Common", []flagHelp{
		{"-h, --help", "", "Show this help"},
		{"--help_tls", "", "Explain the tls block of the configuration"},
		{"-v, --version", "", "Show the version"},
	}},
}

func printHelp(to *os.File) error {
	return writeHelp(to, output.InkFor(to))
}

func writeHelp(w io.Writer, i output.Ink) error {
	var b strings.Builder
	fmt.Fprintf(&b, `%s dunlin [flags]            start the server
       dunlin <command> [flags]  run a command; dunlin <command> --help explains it

A messaging server for NATS clients. Without flags it serves on port 4222.

%s
`, i.Heading("Usage:"), i.Heading("Commands"))
	for _, c := range commands() {
		fmt.Fprintf(&b, "  %s  %s\n", i.Flag(fmt.Sprintf("%-11s", c.name)), c.short)
	}
	writeSections(&b, i, sections)
	_, err := io.WriteString(w, b.String())
	return err
}

func writeSections(b *strings.Builder, i output.Ink, list []section) {
	width := 0
	for _, s := range list {
		for _, f := range s.flags {
			width = max(width, f.width())
		}
	}
	for _, s := range list {
		fmt.Fprintf(b, "\n%s\n", i.Heading(s.title))
		for _, f := range s.flags {
			pad := strings.Repeat(" ", width-f.width())
			indent := "\n" + strings.Repeat(" ", width+4)
			fmt.Fprintf(b, "  %s%s  %s\n", f.paint(i), pad, strings.ReplaceAll(f.text, "\n", indent))
		}
	}
}

func (f *flagHelp) width() int { return len(f.paint(output.Ink{})) }

// paint writes the flag with long names aligned: a flag without a short name is indented by the width of one.
func (f *flagHelp) paint(i output.Ink) string {
	var b strings.Builder
	if strings.HasPrefix(f.names, "--") {
		b.WriteString("    ")
	}
	for n, name := range strings.Split(f.names, ", ") {
		if n > 0 {
			b.WriteString(", ")
		}
		b.WriteString(i.Flag(name))
	}
	if f.value != "" {
		b.WriteString(" " + i.Value(f.value))
	}
	return b.String()
}

func printHelpTLS(to *os.File) error {
	var names strings.Builder
	for _, list := range []struct {
		title string
		names []string
	}{{"cipher_suites, the weak ones last:", tlsconf.CipherNames()}, {"curve_preferences:", tlsconf.CurveNames()}} {
		fmt.Fprintf(&names, "\nNames for %s\n", list.title)
		for _, name := range list.names {
			fmt.Fprintf(&names, "    %s\n", name)
		}
	}
	_, err := io.WriteString(to, `The tls block of a configuration file makes the server speak TLS:

    tls {
        cert_file: "server.pem"     # certificate, with its chain
        key_file:  "server.key"
        ca_file:   "clients.pem"    # authorities of client certificates
        verify:    true             # every client must show a certificate
        timeout:   2                # seconds a handshake may take
    }

Further keys: verify_and_map takes the user from the client's certificate;
pinned_certs lists the only ones accepted, by the SHA-256 of their public key;
handshake_first expects TLS before the first line of the protocol;
min_version is "1.2" or "1.3"; connection_rate_limit bounds the handshakes a
second; certs lists several pairs of cert_file and key_file.

cipher_suites (of TLS 1.2) and curve_preferences list names, for example:

    tls {
        cipher_suites:     [ "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256" ]
        curve_preferences: [ "X25519MLKEM768", "X25519" ]
    }
`+names.String())
	return err
}
