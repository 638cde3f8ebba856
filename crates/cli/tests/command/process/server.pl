# A main process with two workers, of which one has its own session. Each logs the signals that it gets to `received`,
# and runs until the file `done` exists. The main process does not handle the signals that are given as arguments.
use strict;
use POSIX ();

sub append {
    open(my $file, '>>', $_[0]) or die;
    print $file "$_[1]\n";
}

my $role = 'main';
for my $worker ('worker', 'detached') {
    next if fork;
    $role = $worker;
    last;
}
POSIX::setsid() if $role eq 'detached';
for my $name (qw(TERM INT HUP QUIT USR1 USR2 WINCH ALRM TTIN TSTP RTMIN)) {
    $SIG{$name} = sub { append('received', "$role $name") } unless $role eq 'main' && grep { $_ eq $name } @ARGV;
}
append($role, $$);
select(undef, undef, undef, 0.02) until -e 'done' || !-e $role;
1 while wait > 0;
