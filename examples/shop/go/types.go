package main

import (
	"regexp"

	"github.com/google/uuid"
)

var isName = regexp.MustCompile(`^\w[\w@.+-]{0,99}$`).MatchString

type email struct {
	To string `json:"to"`
}

func (e email) valid() bool { return isName(e.To) }

type event struct {
	ID      uuid.UUID `json:"id"`
	Account string    `json:"account"`
	Number  int32     `json:"number"`
}

func (e event) valid() bool { return e.ID != uuid.Nil && isName(e.Account) && e.Number > 0 }

type order struct {
	ID       string   `json:"id"`
	Customer string   `json:"customer"`
	Items    []string `json:"items"`
}

func (o order) valid() bool {
	for _, item := range o.Items {
		if !isName(item) {
			return false
		}
	}
	return isName(o.ID) && isName(o.Customer) && len(o.Items) >= 1 && len(o.Items) <= 100
}

type approval struct {
	Approved *bool `json:"approved"`
}

func (a approval) valid() bool { return a.Approved != nil }

// parcel is one item of an order, for the warehouse.
type parcel struct {
	Order    string `json:"order"`
	Customer string `json:"customer"`
	Item     string `json:"item"`
}

// outcome is the result of an order. Labels are in the order of its items.
type outcome struct {
	State    string   `json:"state"`
	Order    string   `json:"order,omitempty"`
	Customer string   `json:"customer,omitempty"`
	Labels   []string `json:"labels,omitempty"`
}
