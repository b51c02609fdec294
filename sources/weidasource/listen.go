package weidasource

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/internal/system/listeners"
	"github.com/weir-agent/weir/internal/system/tcplisten"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/peers"
	"github.com/weir-agent/weir/weida/web"
	"github.com/weir-agent/weir/weida/wire"
)

// replyTimeout is how long a peer may leave its confirm unread.
const replyTimeout = 5 * time.Second

var errNotAllowed = errors.New("this key may not publish: see its entry in the hub's source.weida.peers")

// Listeners returns the TCP listeners. QUIC has no accept that could fail, because its links share one socket.
func (s *Source) Listeners() []net.Listener { return s.listeners }

func (s *Source) listenTCP(address string) (net.Listener, error) {
	tcp, err := tcplisten.Listen(address)
	if err != nil {
		return nil, err
	}
	l := listeners.New(tcp)
	s.listeners = append(s.listeners, l)
	return l, nil
}

func (s *Source) bind() (err error) {
	l := s.runtime.Listener()
	s.replier, err = l.Replier(s.set.Path)
	if err != nil {
		return err
	}
	conf := weida.ServerTLS{Identity: s.identity, Gate: s.peers}
	for _, addr := range s.set.Listen {
		b, err := l.BindQUIC(addr, conf)
		if err != nil {
			return fmt.Errorf("source.weida.listen: %w", err)
		}
		s.urls = append(s.urls, s.dialable(b))
	}
	for _, addr := range s.set.WebListen {
		b, err := web.Bind(l, addr, conf, web.Options{Listen: s.listenTCP})
		if err != nil {
			return fmt.Errorf("source.weida.web_listen: %w", err)
		}
		s.urls = append(s.urls, s.dialable(b))
	}
	return nil
}

// dialable returns the address of a binding, with the host's name in place of a wildcard.
func (s *Source) dialable(b *weida.Binding) string {
	url, _ := weida.ParseAddress(b.URL(s.set.Path)) // the library made it
	ip, _ := netip.ParseAddr(url.Host)
	if host, err := os.Hostname(); err == nil && ip.IsUnspecified() {
		url.Host = host
	}
	return url.String()
}

// serve answers requests until ctx is done. Each has a goroutine, because its body may arrive slowly.
func (s *Source) serve(ctx context.Context) {
	mayPublish := s.peers.Allow(peers.Publish, s.set.Path, nil)
	for {
		in, err := s.replier.Accept(ctx)
		switch {
		case err != nil:
			return
		case !mayPublish(in.Meta().Peer):
			s.hub.Trouble(fmt.Sprintf("%q: %v", s.peers.Name(in.Meta().Peer), errNotAllowed))
			s.refuse(in, uplink.CodeLater, errNotAllowed)
		case !in.Body().Hold(exchangeBytes):
			s.refuse(in, uplink.CodeLater, uplink.ErrNoMemory)
		default:
			s.work.Go(func() {
				defer in.Body().Release(exchangeBytes)
				s.answer(ctx, in)
			})
		}
	}
}

// refuse refuses a request whole. Only the sender of a batch knows more than one code.
func (s *Source) refuse(in *weida.IncomingRequest, code weida.ErrorCode, why error) {
	if code == uplink.CodeLater {
		s.postponed.Add(1)
	} else {
		s.refused.Add(1)
	}
	if _, isBatch := in.Meta().Extension(uplink.BatchExtension); !isBatch {
		code = weida.CodeRejected
	}
	refusal := &weida.ReplyError{Code: code, Message: why.Error()}
	if code == weida.CodeRejected && errors.Is(why, errNotAllowed) {
		refusal.Reason = wire.ReasonNotAuthorized
	}
	if full, isFull := errors.AsType[fullError](why); isFull {
		refusal.Room = weida.Some(uint64(full.roomBytes))
	}
	in.Fail(refusal) // without a confirm, the peer keeps its records anyway
}

func (s *Source) answer(ctx context.Context, in *weida.IncomingRequest) {
	endShare := func() {}
	// An edge that sends single records needs many at once, and the link's streams limit those.
	if _, isBatch := in.Meta().Extension(uplink.BatchExtension); isBatch {
		if !s.shares.begin(in.Meta().Peer) {
			s.refuse(in, uplink.CodeLater, uplink.ErrNoMemory)
			return
		}
		endShare = sync.OnceFunc(func() { s.shares.end(in.Meta().Peer) })
	}
	defer endShare()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(in.Context(), cancel)()
	a, err := s.receive(ctx, in.Body())
	wanted, asksOrder := in.Meta().Extension(uplink.OrderExtension)
	orderErr := s.checkOrder(uplink.ParseOrder(wanted), a.records)
	switch {
	case errors.Is(err, uplink.ErrTooLarge):
		s.refuse(in, uplink.CodeTooLarge, err)
	case errors.Is(err, uplink.ErrNoMemory):
		s.refuse(in, uplink.CodeLater, err)
	case err != nil && ctx.Err() != nil:
		s.refuse(in, uplink.CodeLater, errors.New("the hub is stopping"))
	case err != nil:
		s.refuse(in, weida.CodeRejected, err)
	case orderErr != nil:
		a.release()
		s.hub.Trouble(fmt.Sprintf("records of %q: %v", s.peers.Name(in.Meta().Peer), orderErr))
		s.refuse(in, uplink.CodeOrderLost, orderErr)
	default:
		reply, err := s.keep(in.Meta().Peer, a)
		endShare() // before the answer, after which the edge sends its next batch
		if err != nil {
			s.refuse(in, uplink.CodeLater, err)
			return
		}
		reply.keepsOrder = asksOrder
		question, isAsked := in.Meta().Extension(uplink.QuestionExtension)
		if isAsked && a.isBatch && a.header.Records == 0 {
			reply.isDelivered = s.awaitDelivered(ctx, in.Meta().Peer, uplink.HopOfQuestion(question))
		}
		s.confirm(in, a.isBatch, reply)
	}
}

// keep stores what a peer has sent. Its error is for that peer.
func (s *Source) keep(peer weida.PeerIdentity, a arrival) (answer, error) {
	defer a.release()
	name := s.peers.Name(peer)
	for i := range a.records {
		a.records[i].Peer = name // whatever it has claimed
	}
	s.fleet.heard(name, a.header, time.Now())
	if a.header.Inquiry > 0 {
		return s.answerInquiry(peer.String(), a.header)
	}
	refused, err := s.store.appendBatch(a.records, a.header.Ordered).wait()
	if len(a.records) > 0 {
		s.offers.End(peer.String())
	}
	if err != nil {
		s.hub.Trouble(err.Error())
		return answer{}, s.forPeer(err)
	}
	s.account(a, refused)
	return s.answerWith(refused), nil
}

func (s *Source) confirm(in *weida.IncomingRequest, ofBatch bool, a answer) {
	confirm := weida.Meta{Achieved: weida.Some(weida.LevelStored)}
	if ofBatch {
		share := uplink.ShareOfHub(s.shares.each(), s.hub.Downstream.NeedsOrder())
		confirm.Extensions = []weida.Extension{{Key: uplink.BatchExtension, Value: share}}
		if a.room != nil {
			room := weida.Extension{Key: uplink.RoomExtension, Value: a.room.String()}
			confirm.Extensions = append(confirm.Extensions, room)
		}
		if a.keepsOrder {
			confirm.Extensions = append(confirm.Extensions, weida.Extension{Key: uplink.OrderExtension})
		}
		if a.isDelivered {
			confirm.Extensions = append(confirm.Extensions, weida.Extension{Key: uplink.QuestionExtension})
		}
	} else if len(a.refused) > 0 {
		_ = in.Refuse(weida.CodeRejected, a.refused[0].Reason) // see refuse
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), replyTimeout)
	defer cancel()
	_ = in.Respond(ctx, confirm, a.refused.Encode()) // if it is lost, the resend is recognized
}
