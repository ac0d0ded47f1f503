// Package mqttdiffer searches for unexpected differences between Dunlin and other MQTT servers: nats-server for
// MQTT 3.1.1, and mosquitto for 3.1.1 and 5.
//
// From a seed, it generates a case: clients that connect, subscribe, publish, withhold acknowledgements and fail. One
// reference server plays the case first, and what the clients receive after each step is recorded. Dunlin then plays it
// as one server, as a cluster and as a hub with a leaf node, with clients on random servers, and has to send the same.
//
// No step waits for time to pass. It waits for the recorded packets, and then for a barrier, after which the servers
// have nothing more to send. A difference only counts if it occurs again when both servers repeat the case. With new
// seeds, a packet that is missing once counts too, because the fault may depend on one of the server's timers.
//
// The comparison leaves open what the standard does: packet ids, the order between topics, which member of a group gets
// a message, and how many copies overlapping filters get. testdata/deviations.txt has every other exception.
package mqttdiffer
