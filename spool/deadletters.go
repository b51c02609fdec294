package spool

import (
	"context"
	"fmt"
	"iter"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/wab/record"
)

// DeadLetters iterates over the records that the sink has rejected, or that kept failing while others succeeded. Each
// has its ID, Payload and Reason. After an error about damage, the iteration continues. The loop may call Requeue and
// Drop.
func (q *Queue) DeadLetters() iter.Seq2[deadletter.Letter, error] {
	return func(yield func(deadletter.Letter, error) bool) {
		if q.isClosed() {
			yield(deadletter.Letter{}, ErrClosed)
			return
		}
		for letter, err := range q.delivery.Letters.InLogOrder(deadletter.Dead) {
			if !yield(letter, err) {
				return
			}
		}
	}
}

// Requeue has dead letters delivered again, with their ids. They become dead letters again if the sink still rejects
// them. If an id is not that of a dead letter, nothing changes, and the error wraps deadletter.ErrNotFound.
func (q *Queue) Requeue(ctx context.Context, ids ...record.ID) error {
	return q.changeLetters("requeue", ids, func([]record.Coordinate) error {
		_, err := q.delivery.Letters.Requeue(ctx, ids...)
		return err
	})
}

// Drop deletes dead letters for good. It treats other ids as Requeue does.
func (q *Queue) Drop(ctx context.Context, ids ...record.ID) error {
	return q.changeLetters("drop", ids, func(letters []record.Coordinate) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		q.delivery.NoteDropping(q.storage.path, letters)
		_, err := q.delivery.Letters.Drop(context.WithoutCancel(ctx), ids...) // they are counted as dropped by now
		return err
	})
}

// changeLetters calls change if all ids are those of dead letters.
func (q *Queue) changeLetters(verb string, ids []record.ID, change func([]record.Coordinate) error) error {
	q.changing.Lock()
	defer q.changing.Unlock()
	if q.isClosed() {
		return ErrClosed
	}
	if len(ids) == 0 {
		return nil
	}
	var letters []record.Coordinate
	for _, id := range ids {
		letter, err := q.delivery.Letters.Get(id)
		if err == nil && letter.Kind() != deadletter.Dead {
			err = deadletter.ErrNotFound
		}
		if err != nil {
			return fmt.Errorf("spool: %s %v: %w", verb, id, err)
		}
		letters = append(letters, letter.Coordinate)
	}
	if err := change(letters); err != nil {
		return fmt.Errorf("spool: %s: %w", verb, err)
	}
	return nil
}

func (q *Queue) isClosed() bool {
	select {
	case <-q.closed:
		return true
	default:
		return false
	}
}
