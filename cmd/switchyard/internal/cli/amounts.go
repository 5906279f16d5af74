package cli

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/input"
)

// The rates of limits and the costs of tasks, as they are typed and shown.

// exponents has no "m", which would be taken for minutes.
var exponents = map[string]string{"k": "e3", "K": "e3", "M": "e6", "G": "e9"}

// ParseAmount reads a number, which may end in k, M or G.
func ParseAmount(text string) (float64, error) {
	number := strings.TrimSpace(text)
	for suffix, exponent := range exponents {
		if digits, ok := strings.CutSuffix(number, suffix); ok {
			number = strings.TrimSpace(digits) + exponent // A multiplication would round.
			break
		}
	}
	n, err := input.Number(number)
	if err != nil || n < 0 || n > api.MaxRateAmount {
		return 0, &input.Error{Text: text, Want: "an amount from 0 to 1e15, such as 1200, 600k or 1.5M"}
	}
	return n, nil
}

// AmountText returns what ParseAmount reads as exactly n.
func AmountText(n float64) string {
	suffix := ""
	for _, larger := range []string{"k", "M", "G"} {
		if n == 0 || math.Mod(n, 1000) != 0 {
			break
		}
		n /= 1000
		suffix = larger
	}
	return strconv.FormatFloat(n, 'f', -1, 64) + suffix
}

// ParseQuota reads the amount and the period of a limit's rate, such as 600k/m.
func ParseQuota(name, text string) (*v1.LimitRate, error) {
	count, per, _ := strings.Cut(text, "/")
	per = strings.TrimSpace(per)
	if !strings.ContainsAny(per, "0123456789") {
		per = "1" + per
	}
	amount, badAmount := ParseAmount(count)
	period, badPeriod := input.Duration(per)
	switch {
	case badAmount != nil || badPeriod != nil || !strings.Contains(text, "/"):
		return nil, &input.Error{Text: text, Want: "an amount and a period, such as 1200/m, 600k/m or 50/10s"}
	case amount < 1:
		return nil, &input.Error{Text: text, Want: "an amount of at least 1", Cause: "use a longer period, or a concurrency of 0 to stop the limit"}
	case period < api.MinRatePeriod || period > api.MaxRatePeriod:
		return nil, &input.Error{Text: text, Want: "a rate with a period from 1s to 31d"}
	}
	return &v1.LimitRate{Name: name, Amount: amount, Per: durationpb.New(period)}, nil
}

// QuotaText is the reverse of ParseQuota.
func QuotaText(r *v1.LimitRate) string {
	return AmountText(r.GetAmount()) + "/" + periodText(r.GetPer().AsDuration())
}

func periodText(period time.Duration) string {
	for _, unit := range []struct {
		name   string
		length time.Duration
	}{{"d", 24 * time.Hour}, {"h", time.Hour}, {"m", time.Minute}, {"s", time.Second}} {
		if period == unit.length {
			return unit.name
		}
		if period%unit.length == 0 {
			return fmt.Sprint(int64(period/unit.length), unit.name)
		}
	}
	return period.String()
}

// CostText shows a cost in the order of its names. It is empty for none.
func CostText(cost map[string]float64) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(cost)) {
		parts = append(parts, name+"="+AmountText(cost[name]))
	}
	return strings.Join(parts, ", ")
}
