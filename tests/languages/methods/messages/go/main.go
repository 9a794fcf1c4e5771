// A bank that transfers money to another one.
package main

import (
	"errors"
	"machine/coracle"
)

type Bank struct {
	Accounts map[string]int `json:"accounts"`
}

type Account struct{ ID string }

type Deposit struct {
	ID     string
	Amount int
}

type Transfer struct {
	Source, Target string
	Amount         int
}

type Refund struct {
	Source string
	Amount int
	Answer coracle.Answer
}

func (b *Bank) Transfer(t Transfer) error {
	if t.Amount <= 0 || t.Amount > b.Accounts[t.Source] {
		return errors.New("not enough money")
	}
	b.Accounts[t.Source] -= t.Amount
	coracle.Send("savings", "deposit", Deposit{ID: t.Target, Amount: t.Amount},
		coracle.Bounced(b.Refund, Refund{Source: t.Source, Amount: t.Amount}))
	return nil
}

func (b *Bank) Refund(r Refund) {
	if r.Answer.NotApplied() {
		b.Accounts[r.Source] += r.Amount
	} else {
		coracle.Emit("unsettled", map[string]any{"source": r.Source, "amount": r.Amount})
	}
}

func (b *Bank) Open(a Account) {
	if _, found := b.Accounts[a.ID]; !found {
		b.Accounts[a.ID] = 0
	}
}

func (b *Bank) Deposit(d Deposit) (int, error) {
	if _, err := b.Balance(Account{d.ID}); err != nil {
		return 0, err
	}
	b.Accounts[d.ID] += d.Amount
	return b.Accounts[d.ID], nil
}

func (b *Bank) Balance(a Account) (int, error) {
	balance, found := b.Accounts[a.ID]
	if !found {
		return 0, errors.New("no such account")
	}
	return balance, nil
}

func (b *Bank) Total() (total int) {
	for _, balance := range b.Accounts {
		total += balance
	}
	return total
}

func main() {
	b := &Bank{Accounts: map[string]int{}}
	coracle.Serve(b, coracle.Command(b.Open), coracle.Command(b.Deposit), coracle.Command(b.Transfer),
		coracle.Timer(b.Refund), coracle.Query(b.Balance), coracle.Query(b.Total))
}
