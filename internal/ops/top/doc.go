// Package top is the command "dunlin top": it samples all servers through the monitoring port of one, and shows their
// rates and their busiest connections.
package top
