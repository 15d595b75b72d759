# Appends numbers to a file until it has handled this many signals: count_signals.pl COUNT
# Perl installs its handlers without SA_RESTART, and does not repeat a syswrite.
use strict;
use warnings;
use POSIX qw(sigprocmask SIG_BLOCK SIGHUP SIGUSR1 SIGUSR2 SIGALRM);

my ($handled, $rounds) = (0, 0);
$SIG{$_} = sub { $handled++ } for qw(HUP USR1 USR2 ALRM);
syswrite(STDOUT, "began $$\n") or die "write: $!";
while ($handled < $ARGV[0]) {
    $rounds++;
    open(my $file, '>>', 'rounds') or die "open: $!";
    syswrite($file, "$rounds\n") or die "write: $!";
    close($file) or die "close: $!";
}
# Perl resets its handlers when it exits.
sigprocmask(SIG_BLOCK, POSIX::SigSet->new(SIGHUP, SIGUSR1, SIGUSR2, SIGALRM));
print "handled $handled in $rounds rounds\n";
