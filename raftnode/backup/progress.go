package backup

import "fmt"

// Progress says how far the restore is that this node coordinates, or is "" if there is none.
func (s *Service) Progress() string {
	text, _ := s.progress.Load().(string)
	return text
}

// step shows the bytes that are written to it in [Service.Progress].
type step struct {
	service *Service
	name    string
	bytes   int64
}

func (s *Service) beginStep(name string) *step {
	s.progress.Store(name)
	return &step{service: s, name: name}
}

func (s *step) Write(p []byte) (int, error) {
	s.bytes += int64(len(p))
	s.service.progress.Store(fmt.Sprintf("%s (%d MiB so far)", s.name, s.bytes>>20))
	return len(p), nil
}
