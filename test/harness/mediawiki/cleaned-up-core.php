<?php
// Loads classes of MediaWiki 1.43 with changes that later releases have made, or are likely to make.
use MediaWiki\Session\SessionManager;

function loadChanged( string $class, array $replacements ): void {
	$source = file_get_contents( AutoLoader::find( $class ) );
	foreach ( $replacements as $old => $new ) {
		$source = str_replace( $old, $new, $source, $count );
		if ( $count !== 1 ) {
			throw new LogicException( "$class contains '$old' $count times" );
		}
	}
	eval( "?>$source" );
}

function declareTypes(): void {
	$parameters = 'array $opts = [], string $caller = __METHOD__';
	loadChanged( Wikimedia\Http\MultiHttpClient::class, [
		'protected $logger;' => 'protected LoggerInterface $logger;',
		'$req, array $opts = [] )' => "\$req, $parameters ): array",
		'runMulti( array $reqs, array $opts = [] )' => "runMulti( array \$reqs, $parameters ): array",
	] );
	loadChanged( Wikimedia\ObjectCache\RESTBagOStuff::class, [ 'private $client;' => 'private MultiHttpClient $client;' ] );
}

/** The method fails only for the extension, because core 1.43 still calls it. */
function replaceSingletonWithService(): void {
	loadChanged( SessionManager::class, [
		'function singleton() {' => 'function singleton() {
			if ( str_contains( debug_backtrace()[1]["class"] ?? "", "Kask" ) ) {
				throw new \Error( "Call to undefined method singleton()" );
			}',
	] );
	$GLOBALS['wgHooks']['MediaWikiServices'][] = static function ( $services ) {
		$services->defineService( 'SessionManager', static fn () => SessionManager::singleton() );
	};
}
