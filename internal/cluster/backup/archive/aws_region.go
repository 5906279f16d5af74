package archive

import (
	"cmp"
	"net/http"
)

const regionHeader = "X-Amz-Bucket-Region"

// regionFallback names a region in the answer to a lookup that is denied, where the library would assume us-east-1. Given the
// region as a setting, the library would no longer find a bucket that is in another.
type regionFallback struct {
	http.RoundTripper
	region string
}

func (f regionFallback) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := f.RoundTripper.RoundTrip(r)
	if err != nil || f.region == "" || answer.StatusCode == http.StatusOK || !r.URL.Query().Has("location") || answer.Header.Get(regionHeader) != "" {
		return answer, err
	}
	// Amazon tells anybody who asks in this way.
	probe := r.Clone(r.Context())
	region := f.region
	probe.Method = http.MethodHead
	probe.URL.RawQuery = ""
	probe.Header = http.Header{}
	if head, err := f.RoundTripper.RoundTrip(probe); err == nil {
		defer head.Body.Close()
		region = cmp.Or(head.Header.Get(regionHeader), region)
	}
	answer.Header.Set(regionHeader, region) // One in the body comes first.
	return answer, nil
}
