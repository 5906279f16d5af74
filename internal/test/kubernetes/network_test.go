//go:build linux

package kubernetes

import (
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"
)

const domain = ".shop.svc.cluster.local."

// network plays the pods' network, the cluster's DNS and its service proxy.
type network struct {
	t *testing.T

	mu        sync.Mutex
	services  map[string]bool   // names that lead to the proxy
	pods      map[string]string // IP addresses by "pod.service"
	cached    map[string]string // replaces pods while the DNS is stale
	endpoints map[string]func() bool
}

// attached counts the pods of all tests, so that no address is used twice.
var attached int

func newNetwork(t *testing.T) *network {
	n := &network{t: t, services: map[string]bool{}, pods: map[string]string{}, endpoints: map[string]func() bool{}}
	conn, err := net.ListenPacket("udp", hub+":53")
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	go func() { _ = dns.ActivateAndServe(nil, conn, n) }() // It ends with the connection.
	return n
}

// attach makes a namespace with a new address. Packets for that address vanish after detach.
func (n *network) attach() (namespace, ip string, detach func()) {
	attached++
	link := fmt.Sprint("pod", attached)
	namespace, ip = filepath.Base(sandbox)+link, fmt.Sprintf("10.77.%d.%d", 1+attached/250, 1+attached%250)
	run(n.t, "ip", "netns", "add", namespace)
	run(n.t, "ip", "link", "add", link, "master", "pods", "up", "type", "veth", "peer", "eth0", "netns", namespace)
	_, err := try("link set lo up\nlink set eth0 up\naddress add "+ip+"/16 dev eth0\n", "ip", "-n", namespace, "-batch", "-")
	require.NoError(n.t, err)
	detach = sync.OnceFunc(func() {
		run(n.t, "ip", "link", "delete", link)
		run(n.t, "ip", "netns", "delete", namespace)
	})
	n.t.Cleanup(detach)
	return namespace, ip, detach
}

func (n *network) change(do func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	do()
}

// freezeDNS keeps the present answers until thawDNS.
func (n *network) freezeDNS() { n.change(func() { n.cached = maps.Clone(n.pods) }) }
func (n *network) thawDNS()   { n.change(func() { n.cached = nil }) }

func (n *network) ServeDNS(w dns.ResponseWriter, query *dns.Msg) {
	q := query.Question[0]
	name, _ := strings.CutSuffix(q.Name, domain)
	var ips []string
	n.change(func() {
		pods := n.pods
		if n.cached != nil {
			pods = n.cached
		}
		for host, ip := range pods {
			if host == name || strings.HasSuffix(host, "."+name) {
				ips = append(ips, ip)
			}
		}
		if n.services[name] {
			ips = []string{hub}
		}
	})
	reply := new(dns.Msg).SetReply(query)
	if reply.Authoritative = true; len(ips) == 0 {
		reply.Rcode = dns.RcodeNameError
	}
	for _, ip := range ips {
		if q.Qtype == dns.TypeA {
			reply.Answer = append(reply.Answer, &dns.A{Hdr: dns.RR_Header{Name: q.Name, Rrtype: dns.TypeA, Class: dns.ClassINET}, A: net.ParseIP(ip)})
		}
	}
	_ = w.WriteMsg(reply) // The pod may be gone.
}

// serve passes each connection to a service on to a ready pod.
func (n *network) serve(name string, port int, notReady bool) {
	if n.services[name] {
		return
	}
	n.change(func() { n.services[name] = true })
	l, err := net.Listen("tcp", ":"+strconv.Itoa(port))
	require.NoError(n.t, err)
	n.t.Cleanup(func() { l.Close() })
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			go n.forward(client, port, notReady)
		}
	}()
}

func (n *network) forward(client net.Conn, port int, notReady bool) {
	defer client.Close()
	var endpoints map[string]func() bool
	n.change(func() { endpoints = maps.Clone(n.endpoints) })
	var ready []string
	for ip, isReady := range endpoints {
		if notReady || isReady() {
			ready = append(ready, ip)
		}
	}
	if len(ready) == 0 {
		return
	}
	pod, err := net.DialTimeout("tcp", net.JoinHostPort(ready[rand.IntN(len(ready))], strconv.Itoa(port)), time.Second)
	if err != nil {
		return
	}
	go func() {
		defer pod.Close()
		_, _ = io.Copy(pod, client) // Either side may break off.
	}()
	_, _ = io.Copy(client, pod)
}
