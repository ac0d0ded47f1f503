// Package drain is the command "dunlin drain": through the system account, it asks a server to give up its clients and
// the leadership of its streams, and follows the progress. The server continues if the command is interrupted.
package drain
