package callout_test

import (
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"dunlin/internal/testkit"
)

// TestAdmittedUsersSeeNoLogins: a user whom the service admits to its own account must not read the passwords of others.
func TestAdmittedUsersSeeNoLogins(t *testing.T) {
	for name, start := range map[string]func(*testing.T, *service) (*testkit.Server, nats.Option){
		"configuration": func(t *testing.T, sv *service) (*testkit.Server, nats.Option) {
			sv.issuer = testkit.NewSigner(t, nkeys.CreateAccount)
			return testkit.Start(t, calloutOptions(sv.issuer)), nats.UserInfo("auth", "auth")
		},
		"operator mode": func(t *testing.T, sv *service) (*testkit.Server, nats.Option) {
			op := testkit.NewOperator(t, nil)
			acc := op.Account("AUTH")
			auth := acc.User("auth", nil)
			acc.Claims.EnableExternalAuthorization(auth.ID)
			o := testkit.OperatorOptions(op, acc)
			o.Operator.Sentinel = acc.User("guest", func(c *jwt.UserClaims) { c.BearerToken = true }).JWT
			sv.issuer = acc.Signer
			return testkit.Start(t, o), auth.Option()
		},
	} {
		t.Run(name, func(t *testing.T) {
			sv := &service{t: t, decide: func(_ *jwt.AuthorizationRequestClaims, u *jwt.UserClaims, _ *jwt.AuthorizationResponseClaims) string {
				u.Audience = "AUTH"
				return ""
			}}
			s, auth := start(t, sv)
			sv.serve(testkit.Connect(t, s, auth))
			next := testkit.Receive(t, testkit.Connect(t, s, nats.UserInfo("eve", "eve")), ">")
			testkit.Publish(t, testkit.Connect(t, s, nats.UserInfo("joe", "secret")), "end", "")
			if got := next(testkit.Patience); got != "end " {
				t.Errorf("another user got %.40q", got)
			}
		})
	}
}
