# A mock of Slack, DingTalk, WeCom, Feishu and PagerDuty that checks requests and replies as they
# document it. The first segment of the path names the service; all tokens and secrets end in SECRET.
#
# Usage: notify-mock.pl DIRECTORY. There, SERVICE.accepted gets the accepted bodies and `requests`
# a line for every request. A file SERVICE.once is the next response of that service.
use strict;
use warnings;
use Digest::SHA qw(hmac_sha256_base64);
use Encode qw(encode_utf8);
use IO::Socket::INET;
use JSON::PP;

my $directory = shift;

sub append { open my $file, '>>', "$directory/$_[0]" or die $!; print $file "$_[1]\n" }
sub reply { my ($status, $body, $header) = (@_, ''); "HTTP/1.1 $status\r\n${header}Content-Length: " . length($body) . "\r\n\r\n$body" }
sub robot_error { reply('200 OK', qq({"errcode":$_[0],"errmsg":"$_[1]"})) }
sub feishu_error { reply('200 OK', qq({"code":$_[0],"msg":"$_[1]"})) }

# Each service returns its response, and whether it has accepted the request.
my %services = (
  slack => sub {
    my ($target, $json) = @_;
    return reply('403 Forbidden', 'invalid_token') unless $target =~ m{/services/T1/B1/SLACKSECRET$};
    return reply('400 Bad Request', 'no_text') unless $json->{text};
    (reply('200 OK', 'ok'), 1);
  },
  dingtalk => sub {
    my ($target, $json) = @_;
    my %query = map { s/%(..)/chr hex $1/ger } map { tr/+/ /r } $target =~ /[?&](\w+)=([^&]*)/g;
    return robot_error(300001, 'token is not exist') unless $query{access_token} eq 'DINGSECRET';
    my $ms = $query{timestamp} // 0;
    my $sign = hmac_sha256_base64("$ms\nSIGNSECRET", 'SIGNSECRET') . '=';
    return robot_error(310000, 'sign not match') unless abs($ms / 1000 - time) < 3600 && $query{sign} eq $sign;
    return robot_error(40035, 'missing msgtype') unless ($json->{msgtype} // '') eq 'text' && $json->{text}{content};
    (robot_error(0, 'ok'), 1);
  },
  wecom => sub {
    my ($target, $json) = @_;
    return robot_error(93000, 'invalid webhook url') unless $target =~ /\?key=WECOMSECRET$/;
    return robot_error(40008, 'invalid message type') unless ($json->{msgtype} // '') eq 'text' && $json->{text}{content};
    return robot_error(40058, 'text.content is too long') if length encode_utf8($json->{text}{content}) > 2048;
    (robot_error(0, 'ok'), 1);
  },
  feishu => sub {
    my (undef, $json) = @_;
    return feishu_error(19002, 'params error, msg_type need') unless ($json->{msg_type} // '') eq 'text' && $json->{content}{text};
    my $seconds = $json->{timestamp} // 0;
    my $sign = hmac_sha256_base64('', "$seconds\nSIGNSECRET") . '=';
    return feishu_error(19021, 'sign match fail') unless abs($seconds - time) < 3600 && $json->{sign} eq $sign;
    (feishu_error(0, 'success'), 1);
  },
  pagerduty => sub {
    my (undef, $json) = @_;
    return reply('400 Bad Request', 'Invalid routing key') unless ($json->{routing_key} // '') eq 'ROUTINGSECRET';
    my ($action, $key, $payload) = @$json{qw(event_action dedup_key payload)};
    my $is_trigger = $action eq 'trigger' && $payload->{source} && $payload->{summary} =~ /^.{1,1024}$/
      && $payload->{severity} =~ /^(critical|error|warning|info)$/;
    return reply('400 Bad Request', '{"status":"invalid event","message":"Event object is invalid"}')
      unless $key =~ /^.{1,255}$/ && ($is_trigger || $action eq 'resolve');
    (reply('202 Accepted', encode_json({ status => 'success', message => 'Event processed', dedup_key => $key })), 1);
  },
  plain => sub { (reply('204 No Content', ''), 1) },
  guarded => sub { $_[2] =~ /^authorization: Bearer HEADERSECRET\r$/mi ? (reply('200 OK', ''), 1) : reply('401 Unauthorized', '') },
  moved => sub { reply('308 Permanent Redirect', '', "Location: /guarded\r\n") },
  away => sub { reply('307 Temporary Redirect', '', "Location: http://10.0.0.10:8080/stolen\r\n") },
);

my $listener = IO::Socket::INET->new(LocalPort => 8080, Listen => 16, ReuseAddr => 1) or die "cannot listen: $!";
while (my $peer = $listener->accept) {
  my $head = do { local $/ = "\r\n\r\n"; <$peer> } // next;
  my ($target, $name) = $head =~ m{^POST (/(\w+)\S*)} or next;
  read $peer, my $body, ($head =~ /^content-length: (\d+)/mi)[0];
  append('requests', time . " $name $body");
  if (open my $once, '<', "$directory/$name.once") {
    unlink "$directory/$name.once";
    print {$peer} <$once>;
    next;
  }
  my $service = $services{$name} // sub { reply('404 Not Found', "Cannot POST $target") };
  my ($response, $is_accepted) = $service->($target, decode_json($body), $head);
  append("$name.accepted", $body) if $is_accepted;
  print $peer $response;
}
