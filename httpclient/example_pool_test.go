package httpclient_test

import (
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/httpclient"
)

// This client has two connection pools per server, opens at most four
// connections at once, pings its servers, and survives a fault of service
// discovery.
func Example_connections() {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()

	b := httpclient.DefaultBalance()
	b.Probation = 10 * time.Minute
	b.ConnectLimit = balance.NewConnectLimit(4)
	transport, err := httpclient.New(httpclient.Config{
		Endpoints: []httpclient.Endpoint{{URL: server.URL}},
		Replicas:  2,
		Ping:      &httpclient.Ping{Interval: time.Minute, Timeout: time.Minute},
		Balance:   &b,
	})
	if err != nil {
		log.Fatal(err)
	}
	defer transport.Close()

	if err := transport.Update(nil); err != nil { // Discovery has lost all servers.
		log.Fatal(err)
	}
	fmt.Println(transport.Balancer().Stats().OnProbation, "replicas are still in use")
	// Output: 2 replicas are still in use
}
