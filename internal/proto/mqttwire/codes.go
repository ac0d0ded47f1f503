package mqttwire

// Reason codes of MQTT 5.
const (
	CodeSuccess               = 0x00
	CodeDisconnectWithWill    = 0x04
	CodeNoSubscribers         = 0x10
	CodeNoSubscription        = 0x11
	CodeUnspecified           = 0x80
	CodeMalformed             = 0x81
	CodeProtocolError         = 0x82
	CodeImplementation        = 0x83
	CodeUnsupportedVersion    = 0x84
	CodeClientIDInvalid       = 0x85
	CodeBadUser               = 0x86
	CodeNotAuthorized         = 0x87
	CodeServerUnavailable     = 0x88
	CodeBusy                  = 0x89
	CodeShuttingDown          = 0x8b
	CodeBadAuthMethod         = 0x8c
	CodeKeepAliveTimeout      = 0x8d
	CodeTakenOver             = 0x8e
	CodeFilterInvalid         = 0x8f
	CodeTopicInvalid          = 0x90
	CodeIDInUse               = 0x91
	CodeIDNotFound            = 0x92
	CodeReceiveMaxExceeded    = 0x93
	CodeTopicAliasInvalid     = 0x94
	CodePacketTooLarge        = 0x95
	CodeQuotaExceeded         = 0x97
	CodeAdministrative        = 0x98
	CodeRetainNotSupported    = 0x9a
	CodeQoSNotSupported       = 0x9b
	CodeUseAnotherServer      = 0x9c
	CodeSharedNotSupported    = 0x9e
	CodeSubscriptionIDRefused = 0xa1
)

// Return codes of a CONNACK of MQTT 3.1.1.
const (
	ReturnBadVersion    = 1
	ReturnIDRejected    = 2
	ReturnUnavailable   = 3
	ReturnBadUser       = 4
	ReturnNotAuthorized = 5
	ReturnWillQoS       = 0x10 // not in the standard; nats-server refuses a will with QoS 2 in this way
)

// SubackFailure refuses a subscription in MQTT 3.1.1.
const SubackFailure = 0x80

// ReturnCode is how a CONNACK of MQTT 3.1.1 says code; 0 if it cannot, and the connection is
// closed without a word.
func ReturnCode(code byte) byte {
	switch code {
	case CodeUnsupportedVersion:
		return ReturnBadVersion
	case CodeClientIDInvalid:
		return ReturnIDRejected
	case CodeServerUnavailable, CodeBusy, CodeQuotaExceeded, CodeShuttingDown, CodeImplementation:
		return ReturnUnavailable
	case CodeBadUser, CodeNotAuthorized, CodeBadAuthMethod:
		return ReturnNotAuthorized
	case CodeQoSNotSupported:
		return ReturnWillQoS
	}
	return 0
}
