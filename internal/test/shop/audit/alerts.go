package audit

import (
	"fmt"
	"slices"
	"time"
)

// AlertLimit is how soon the operator must hear that a lasting fault has begun, and that it has ended.
const AlertLimit = 5 * time.Minute

// A Channel is a way in which the operator hears of problems.
type Channel string

// The channels.
const (
	Webhook    Channel = "the webhook"
	Prometheus Channel = "Prometheus"
)

var channels = []Channel{Webhook, Prometheus}

// An Alert is what a channel has said of one problem.
type Alert struct {
	Channel Channel
	Name    string
	// Machine is the one that it is about, if any.
	Machine string
	// Fired and Resolved are when the operator heard of its beginning and its end. Resolved is zero until then.
	Fired, Resolved time.Time
}

// An Incident is a lasting fault of one machine. To is zero while it goes on.
type Incident struct {
	Fault, Machine string
	Period
	// Names has the alerts that describe it. Any one of them will do.
	Names map[Channel][]string
}

// Announced reports whether both channels have told of its beginning.
func (i Incident) Announced(alerts []Alert) bool {
	return !slices.ContainsFunc(channels, func(c Channel) bool { return i.heard(c, alerts).From.IsZero() })
}

// Closed reports whether both have told of its end.
func (i Incident) Closed(alerts []Alert) bool {
	return !slices.ContainsFunc(channels, func(c Channel) bool { return i.heard(c, alerts).To.IsZero() })
}

// heard returns when a channel first told of it, and when the last of those alerts was resolved. Either is zero if that has not happened.
func (i Incident) heard(c Channel, alerts []Alert) (p Period) {
	open := false
	for _, a := range alerts {
		during := !a.Fired.Before(i.From) && (i.To.IsZero() || !a.Fired.After(i.To))
		if a.Channel != c || a.Machine != i.Machine || !slices.Contains(i.Names[c], a.Name) || !during {
			continue
		}
		if p.From.IsZero() || a.Fired.Before(p.From) {
			p.From = a.Fired
		}
		if a.Resolved.After(p.To) {
			p.To = a.Resolved
		}
		open = open || a.Resolved.IsZero()
	}
	if open {
		p.To = time.Time{}
	}
	return p
}

// CheckAlerts adds to a report what the operator has heard. calm says that there was no fault at all, not even a brief one.
func (r *Report) CheckAlerts(incidents []Incident, alerts []Alert, calm bool) {
	harm := func(h Harm, format string, args ...any) {
		if r.Harms == nil {
			r.Harms = map[Harm][]string{}
		}
		r.Harms[h] = append(r.Harms[h], fmt.Sprintf(format, args...))
	}
	for _, i := range incidents {
		for _, c := range channels {
			heard := i.heard(c, alerts)
			switch {
			case heard.From.IsZero() || heard.From.Sub(i.From) > AlertLimit:
				harm(NotAnnounced, "%s of %s, by %s", i.Fault, i.Machine, c)
			case heard.To.IsZero() || heard.To.Sub(i.To) > AlertLimit:
				harm(NotResolved, "%s of %s, by %s", i.Fault, i.Machine, c)
			case heard.To.Before(i.To):
				harm(ResolvedEarly, "%s of %s, by %s", i.Fault, i.Machine, c)
			default:
				r.SlowestAlert = max(r.SlowestAlert, heard.From.Sub(i.From))
				r.SlowestResolution = max(r.SlowestResolution, heard.To.Sub(i.To))
			}
		}
	}
	for _, a := range alerts {
		if calm {
			harm(FalseAlarm, "%s of %q, by %s", a.Name, a.Machine, a.Channel)
		}
	}
}
