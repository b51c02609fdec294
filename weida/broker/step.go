package broker

// Delivery is a message on its way to a consumer, or a dead letter.
type Delivery struct {
	Key     Key // zero for a dead letter
	Seq     Seq
	Attempt uint64
	Message *Message
}

// Refusal is an admission that the store failed to write.
type Refusal struct {
	Seq Seq
	Err error
}

// Effects lists the actions to take once a step is stored.
type Effects struct {
	// Confirmed lists the admissions that have reached the store's level, in ascending order.
	Confirmed []Seq
	// Refused lists the admissions that failed. These messages are not in the queue.
	Refused []Refusal
	// Deliver lists the messages to write to consumers. Follow each with Settle, Requeue or Failed,
	// unless its subscription ends first.
	Deliver []Delivery
	// Dead lists new dead letters. Settle each one when its destination has accepted it.
	Dead []Delivery
}

// Work reports whether Step and Done should be called.
func (q *Queue) Work() bool {
	e := &q.effects
	return len(q.inFlight) == 0 && (q.more || q.hungry || len(q.ops) > 0 ||
		len(e.Confirmed)+len(e.Refused)+len(e.Deliver)+len(e.Dead) > 0)
}

// Step returns the changes to store next. The slice belongs to the queue and is valid until Done.
// Step returns nil if there is nothing to store or a step is already in flight. Events may be
// applied while a step is in flight.
func (q *Queue) Step() []Op {
	if len(q.inFlight) > 0 || len(q.ops) == 0 {
		return nil
	}
	q.retrySettlements()
	q.inFlight = q.ops
	q.ops = nil
	return q.inFlight
}

// retrySettlements makes the failed settlements due, which otherwise wait for another change.
func (q *Queue) retrySettlements() {
	if len(q.retryOps) > 0 {
		q.ops = append(q.retryOps, q.ops...)
		q.retryOps = nil
	}
}

// Done completes the step in flight, if any, with the result of Store.Append, and returns the
// pending effects.
//
// A failed admission is refused, and its id is forgotten so that the message can be resent. A
// failed settlement is retried with the next step. If an attempt cannot be stored, the message is
// delivered anyway, so that a full disk cannot stop the queue from emptying. If the broker then
// crashes, the next delivery might not be marked as a redelivery.
func (q *Queue) Done(errs []error) Effects {
	inFlight := q.inFlight
	q.inFlight = nil
	admitted := false
	for i, op := range inFlight {
		var err error
		if errs != nil {
			err = errs[i]
		}
		switch op.Kind {
		case OpAdmit:
			q.admitted(op.Seq, err)
			admitted = true
		case OpAttempt:
			q.attempted(op)
		case OpSettle:
			if err != nil {
				q.retryOps = append(q.retryOps, op)
			}
		}
	}
	q.recount()
	if admitted {
		q.scan()
	} else if q.more {
		q.deliver()
	}
	effects := q.effects
	q.effects = Effects{}
	return effects
}

func (q *Queue) admitted(seq Seq, err error) {
	e := q.bySeq.Get(seq)
	if err != nil {
		q.effects.Refused = append(q.effects.Refused, Refusal{seq, err})
		q.ids.remove(e.message.KnownID())
		q.remove(e)
		return
	}
	q.effects.Confirmed = append(q.effects.Confirmed, seq)
	q.setState(e, ready)
	if q.backlog != nil && !q.worthKeeping(e) {
		q.pageOut(e)
	}
}

// attempted releases a delivery once its attempt has been through the store. Nothing is delivered
// if the subscription has ended or EndRetire was called in the meantime.
func (q *Queue) attempted(op Op) {
	e := q.bySeq.Get(op.Seq)
	if e == nil || e.state != assigned || e.counted() != op.Attempt {
		return
	}
	if e.sub == nil {
		e.attempts--
		q.putBack(e)
		q.scan()
		return
	}
	q.setState(e, out)
	q.effects.Deliver = append(q.effects.Deliver, Delivery{
		Key: e.sub.key, Seq: e.seq, Attempt: e.attempts,
		Message: e.message,
	})
	q.limitUnsettled(e)
}
