package mqtt

import (
	"fmt"
	"time"

	"dunlin/internal/proto/jsapi"
)

// The streams of an account that has MQTT clients, with nats-server's names. Each subject of the last two has one message.
const (
	messagesStream = "$MQTT_msgs"  // with QoS 1 and 2, as long as a session may need them
	retainedStream = "$MQTT_rmsgs" // retained messages
	SessionsStream = "$MQTT_sess"  // persistent sessions, and the first half of what is published with QoS 2
)

// Subjects. What follows them is the subject of the message, or a key of the session.
const (
	logPrefix       = "$MQTT.msgs."
	republishPrefix = "$MQTT.sub." // what messagesStream has stored is published again here
	retainedPrefix  = "$MQTT.rmsgs."
	sessionPrefix   = "$MQTT.sess."
	qos2Prefix      = "$MQTT.qos2.in."
	responsePrefix  = "$MQTT.to."
	pullPrefix      = "$MQTT.pull."
)

// duplicateWindow is for how long a message with QoS 2 is recognised that a client publishes again after a crash.
const duplicateWindow = time.Hour

// streamConfigs are the configurations of the three.
func streamConfigs(replicas int) []jsapi.StreamConfig {
	base := jsapi.StreamConfig{
		Storage: jsapi.FileStorage, Retention: jsapi.RetainLimits, Replicas: max(replicas, 1), AllowDirect: true,
		MaxMsgs: -1, MaxBytes: -1, MaxMsgsPer: 1, MaxMsgSize: -1, MaxConsumers: -1, AllowMsgTTL: true,
	}
	messages, retained, sessions := base, base, base
	messages.Name, messages.Subjects, messages.MaxMsgsPer = messagesStream, []string{logPrefix + ">"}, -1
	messages.Republish = &jsapi.Republish{Source: logPrefix + ">", Destination: republishPrefix + ">"}
	messages.Duplicates = duplicateWindow
	retained.Name, retained.Subjects = retainedStream, []string{retainedPrefix + ">"}
	sessions.Name, sessions.Subjects = SessionsStream, []string{sessionPrefix + ">", qos2Prefix + ">"}
	return []jsapi.StreamConfig{messages, retained, sessions}
}

// batchRequest asks for the messages from seq on that any of subjects matches.
type batchRequest struct {
	Seq      uint64   `json:"seq"`
	Subjects []string `json:"next_by_subjects"`
	Batch    int      `json:"batch"`
	MaxBytes int      `json:"max_bytes"`
}

func directGetSubject(stream string) string { return "$JS.API.DIRECT.GET." + stream }

func lastGetSubject(stream, subj string) string {
	return fmt.Sprintf("$JS.API.DIRECT.GET.%s.%s", stream, subj)
}
