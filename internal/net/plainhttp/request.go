package plainhttp

import (
	"bytes"
	"context"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

// maxFields keeps headers that fit into the buffer within what package port allows for free.
const maxFields = 30

// isPlain reports whether the body of a request has a known length, and nothing asks for more than a response.
func isPlain(r *http.Request) bool {
	if r.Method != http.MethodPost || r.Proto != "HTTP/1.1" || len(r.Header) >= maxFields || r.Header["Content-Length"] == nil || r.ContentLength < 0 {
		return false
	}
	for name, values := range r.Header {
		switch name {
		case "Transfer-Encoding", "Te", "Trailer", "Expect", "Upgrade", "Pragma":
			return false
		case "Connection":
			if !strings.EqualFold(values[0], "keep-alive") {
				return false
			}
		}
		if len(values) > 1 {
			return false
		}
	}
	return true
}

// byteSet has the bytes that a part of a request may have.
type byteSet [256]bool

func lettersAndDigitsWith(others string) (set byteSet) {
	for _, c := range "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789" + others {
		set[c] = true
	}
	return set
}

func (set *byteSet) has(s string) bool {
	for i := range len(s) {
		if !set[s[i]] {
			return false
		}
	}
	return s != ""
}

var (
	pathBytes  = lettersAndDigitsWith("-._~/:")
	hostBytes  = lettersAndDigitsWith("-._:[]")
	nameBytes  = lettersAndDigitsWith("-_")
	valueBytes = lettersAndDigitsWith(" !\"#$%&'()*+,-./:;<=>?@[\\]^_`{|}~")
)

// parser reads the heads of requests. Each overwrites the previous one.
type parser struct {
	blank, request *http.Request
	url            *url.URL
}

func newParser(ctx context.Context, remote string) parser {
	blank := &http.Request{Method: http.MethodPost, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Header: http.Header{}, RemoteAddr: remote}
	return parser{blank.WithContext(ctx), new(http.Request), new(url.URL)}
}

// parse returns the POST with which data starts and the length of its head, or nil if that is incomplete or in any way unusual.
func (p *parser) parse(data []byte) (*http.Request, int) {
	head, _, complete := bytes.Cut(data, []byte("\r\n\r\n"))
	line, fields, _ := bytes.Cut(head, []byte("\r\n"))
	line, isPost := bytes.CutPrefix(line, []byte("POST "))
	line, isHTTP11 := bytes.CutSuffix(line, []byte(" HTTP/1.1"))
	count := bytes.Count(fields, []byte("\n")) + 1
	if !complete || !isPost || !isHTTP11 || count > maxFields {
		return nil, 0
	}
	// The path is a string of its own, because the names in it may be kept for long.
	path := p.url.Path
	if path != string(line) {
		path = string(line)
	}
	if !pathBytes.has(path) || path[0] != '/' {
		return nil, 0
	}
	r := p.request
	*r, *p.url = *p.blank, url.URL{Path: path}
	r.URL, r.RequestURI = p.url, path
	clear(r.Header)
	values := make([]string, 0, count)
	for field := range strings.SplitSeq(string(fields), "\r\n") {
		name, value, _ := strings.Cut(field, ":")
		if value = strings.Trim(value, " "); !nameBytes.has(name) || !valueBytes.has(value) {
			return nil, 0
		}
		if name = http.CanonicalHeaderKey(name); name == "Host" && r.Host == "" {
			r.Host = value
			continue
		}
		values = append(values, value)
		r.Header[name] = values[len(values)-1 : len(values) : len(values)]
	}
	length, err := strconv.ParseUint(r.Header.Get("Content-Length"), 10, 63)
	if twice := len(r.Header) != len(values) || r.Header["Host"] != nil; twice || err != nil || !hostBytes.has(r.Host) {
		return nil, 0
	}
	r.ContentLength = int64(length)
	return r, len(head) + len("\r\n\r\n")
}
