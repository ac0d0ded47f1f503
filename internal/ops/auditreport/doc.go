// Package auditreport is the command "dunlin audit": it fetches the findings about a running system, and prints them.
// The checks are in core/audit, and run in the server.
package auditreport
