// Command grpc-bench is the gRPC baseline for weir-bench weida. It is a separate module so that
// weir does not depend on gRPC. Server and client both run in this process, over loopback TLS.
//
//	grpc-bench echo BYTES SECONDS
//	grpc-bench large BYTES
//
// It prints one line per request: the duration in nanoseconds, then 1 for an echo or the size in
// MiB for a large stream.
package main

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"math/big"
	"net"
	"os"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

const (
	service = "bench"
	chunk   = 256 << 10 // bytes per message of the large stream
)

func main() {
	var args [2]float64
	for i := range min(2, max(0, len(os.Args)-2)) {
		v, err := strconv.ParseFloat(os.Args[i+2], 64)
		if err != nil {
			log.Fatal(err)
		}
		args[i] = v
	}
	var err error
	switch {
	case len(os.Args) == 4 && os.Args[1] == "echo":
		err = withServer(func(c *grpc.ClientConn) error {
			return echo(c, int(args[0]), time.Duration(args[1]*float64(time.Second)))
		})
	case len(os.Args) == 3 && os.Args[1] == "large":
		err = withServer(func(c *grpc.ClientConn) error { return large(c, int(args[0])) })
	default:
		err = errors.New("usage: grpc-bench echo BYTES SECONDS, or grpc-bench large BYTES")
	}
	if err != nil {
		log.Fatal(err)
	}
}

// withServer calls f with a connection to an in-process server.
func withServer(f func(*grpc.ClientConn) error) error {
	cert, err := selfSigned()
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	s := grpc.NewServer(grpc.Creds(credentials.NewServerTLSFromCert(&cert)))
	s.RegisterService(&grpc.ServiceDesc{
		ServiceName: service, HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{{MethodName: "echo", Handler: handleEcho}},
		Streams: []grpc.StreamDesc{{StreamName: "sink", Handler: sink, ClientStreams: true}},
	}, nil)
	go func() { _ = s.Serve(l) }() // returns on Stop
	defer s.Stop()
	c, err := grpc.NewClient(l.Addr().String(),
		grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{InsecureSkipVerify: true})))
	if err != nil {
		return err
	}
	return errors.Join(f(c), c.Close())
}

func selfSigned() (tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	t := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, t, t, &key.PublicKey, key)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}

func handleEcho(_ any, _ context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
	in := new(wrapperspb.BytesValue)
	return in, decode(in)
}

func sink(_ any, s grpc.ServerStream) error {
	for in := new(wrapperspb.BytesValue); ; {
		if err := s.RecvMsg(in); errors.Is(err, io.EOF) {
			return s.SendMsg(new(wrapperspb.BytesValue))
		} else if err != nil {
			return err
		}
	}
}

func echo(c *grpc.ClientConn, size int, d time.Duration) error {
	in, out := wrapperspb.Bytes(make([]byte, size)), new(wrapperspb.BytesValue)
	call := func() error { return c.Invoke(context.Background(), "/"+service+"/echo", in, out) }
	if err := call(); err != nil { // the first call connects
		return err
	}
	var took []time.Duration
	for until := time.Now().Add(d); time.Now().Before(until); {
		began := time.Now()
		if err := call(); err != nil {
			return err
		}
		took = append(took, time.Since(began))
	}
	w := bufio.NewWriter(os.Stdout)
	for _, t := range took {
		fmt.Fprintln(w, int64(t), 1)
	}
	return w.Flush()
}

func large(c *grpc.ClientConn, size int) error {
	began := time.Now()
	s, err := c.NewStream(context.Background(), &grpc.StreamDesc{ClientStreams: true}, "/"+service+"/sink")
	if err != nil {
		return err
	}
	part := wrapperspb.Bytes(make([]byte, chunk))
	for range size / chunk {
		if err := s.SendMsg(part); err != nil {
			return err
		}
	}
	if err := errors.Join(s.CloseSend(), s.RecvMsg(new(wrapperspb.BytesValue))); err != nil {
		return err
	}
	fmt.Println(int64(time.Since(began)), size>>20)
	return nil
}
