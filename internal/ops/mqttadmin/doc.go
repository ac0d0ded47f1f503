// Package mqttadmin is the command "dunlin mqtt": it lists and removes the persistent MQTT sessions of an account, by
// requests to a running server.
package mqttadmin
