package dashboard_test

import (
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/nats-io/nats.go/jetstream"
)

// TestStreamsOfOtherAccounts: pages tell an operator which login a stream takes.
func TestStreamsOfOtherAccounts(t *testing.T) {
	b := openBrowser(t)
	s := runWithUsers(t)
	_, js := asAda(t, s)
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.*"}}); err != nil {
		t.Fatal(err)
	}
	b.do(chromedp.Navigate("http://" + s.MonitorAddr().String() + "/ui/#streams"))
	b.enter("operator", "secret")
	b.press("ORDERS")
	b.shows(texts(".links"), "Log in as a user of account $G to read messages, purge and delete.")
	b.text("location.hash = '#stream/ORDERS'")
	b.shows(texts("h1, #page [role=alert]"), "ORDERS|Log in as a user of account $G.")
	b.shows("document.querySelector('.pager').checkVisibility()", "false")
	b.looks("stream-operator")
	b.text("location.hash = '#stream/NOTHING'")
	b.shows(texts("h1, #page [role=alert]"), "NOTHING|There is no stream NOTHING.")
	b.text("location.hash = '#subjects'")
	b.do(chromedp.SendKeys("section form input", "orders.new"), chromedp.Click("section form .main"))
	b.shows(texts("[role=status] strong")+".split('|')[0]", "Nobody in account $SYS would receive it")
	b.sound()
}
